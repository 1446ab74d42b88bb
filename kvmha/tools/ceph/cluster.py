"""A Ceph cluster as one of its users sees it: monitors, the use of a pool, and the user's key (ceph(8))."""

from __future__ import annotations

import json

from kvmha.host import CommandError, CommandTimeout, Completed, Host, ending_with_us
from kvmha.policy.disks.pools import PoolUse
from kvmha.remedy import with_remedy
from kvmha.tools.packages.package_names import advise_install

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


CONFIG = "/etc/ceph/ceph.conf"

TIMEOUT_S = 60.0
"""Without it a command waits five minutes for monitors, and for ever for OSDs."""

USUAL_PORTS = ("3300", "6789")
"""Of the second and the first protocol. A client that is told no port tries both."""

# printf is built into the shell, so the key is in no command's arguments.
PASS_KEY = f"""\
key=$(ceph-conf --conf {CONFIG} --name "$0" --lookup key 2>/dev/null)
for file in $(ceph-conf --conf {CONFIG} --name "$0" --show-config-value keyring | tr , ' '); do
    [ -n "$key" ] || key=$(ceph-authtool --name "$0" --print-key "$file" 2>/dev/null) || key=
done
[ -n "$key" ] || {{ echo "no key of $0 (expected ceph-common, {CONFIG} and its keyring)" >&2; exit 1; }}
printf %s "$key" | "$@"
"""


def pass_key_argv(user: str, *command: str) -> tuple[str, ...]:
    """Return a command that runs another one with a user's key, in base64, as its standard input."""
    return ("sh", "-c", PASS_KEY, f"client.{user}", *command)


def run_as(host: Host, user: str, program: str, *words: str, timeout: float = 0.0) -> Completed:
    """Run ceph or rbd as a user, and return its result whatever the exit code. Raises CommandError."""
    argv = (program, "--conf", CONFIG, "--id", user, *words)
    if host.which(program) is None:
        raise CommandError(argv, with_remedy("is not installed", advise_install(host.which, "ceph-common")))
    try:
        done = host.run(*ending_with_us(), *argv, timeout=timeout or TIMEOUT_S, ok=None)
    except CommandTimeout:
        message = f"got no answer from Ceph within {timeout or TIMEOUT_S:g} s (check ceph status)"
        raise CommandError(argv, message) from None
    return done.replace(argv=argv)


def parse_json(done: Completed) -> Any:
    """Return what a command has printed. Raises CommandError."""
    try:
        return json.loads(require_success(done).out)
    except ValueError:
        raise CommandError(done.argv, "printed no JSON") from None


def require_success(done: Completed) -> Completed:
    """Return the result of a command that has succeeded. Raises CommandError with the last line of another."""
    if done.rc:
        reason = (done.err.strip().splitlines() or [f"exit code {done.rc}"])[-1]
        raise CommandError(done.argv, f"says: {reason.removeprefix('rbd: ')}")
    return done


def query_monitors(host: Host, user: str) -> tuple[dict[str, str], ...]:
    """Return the address of each monitor as ``name``, and its ``port`` unless it is a usual one."""
    monitors = []
    for monitor in parse_json(run_as(host, user, "ceph", "mon", "dump", "--format=json"))["mons"]:
        address, _, port = monitor["public_addr"].partition("/")[0].rpartition(":")
        monitors.append({"name": address.strip("[]"), **({} if port in USUAL_PORTS else {"port": port})})
    return tuple(monitors)


def query_use(host: Host, user: str, pool: str) -> PoolUse:
    """Return how full a pool is, in bytes before replication; a quota counts as its size. Raises CommandError."""
    done = run_as(host, user, "ceph", "df", "detail", "--format=json")
    stats = next((entry["stats"] for entry in parse_json(done)["pools"] if entry["name"] == pool), None)
    if stats is None:
        raise CommandError(
            done.argv, f"does not report the usage of {pool} (check that the pool exists, and that ceph-mgr runs)"
        )
    size = stats["stored"] + stats["max_avail"]
    return PoolUse(size=min(size, stats.get("quota_bytes") or size), used=stats["stored"])
