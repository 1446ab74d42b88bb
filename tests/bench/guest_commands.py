"""The part of ./dev bench commands that makes, starts and stops a guest: by the installed kvmha, and by other commits.

Each round has all commands of each version, and the versions take turns at going first. The first round is not counted.
A command begins on a cluster at rest. Another commit is only the command on n1: agents and other nodes are the same.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from kvmha.errors import UserError
from kvmha.record import Record
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from tests.bench.speed import Aim, median
from tests.lab.shared_folder import share
from tests.lab.small_guests import BOOT_SECTOR

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from kvmha.lab.lab import Lab

INSTALLED = "installed"

POOL = "/srv/bench-pool"
FILES = "/srv/bench-files"
DESCRIPTION = "/etc/kvmha/cluster.yaml"

# The guest is a boot sector: it does not hear its power button, and has no first boot, whose time would be its own.
FIELDS = f"memory=64 vcpu=1 disk=16M network=none image={FILES}/boot.raw options.force_stop=true"
COMMANDS = {
    "guest create": f"guest create new1 {FIELDS} --stopped --override",
    "guest clone": "guest clone new1 new2 --keep-identity --stopped",
    "disk add": "disk add new1 16M",
    "guest start": "guest start new1",
    "guest stop": "guest stop new1",
}
HALVED = ("guest create", "guest clone", "disk add")

# Runs kvmha from the folder that is named first, and prints how many programs it has started.
COUNT = """\
import sys
sys.path[:1], started = [sys.argv[1]], []
sys.addaudithook(lambda event, _args: event == "os.posix_spawn" and started.append(event))
from kvmha.cli.main import main
code = main(sys.argv[2:])
print(len(started))
sys.exit(code)
"""

TIME = """\
import json, subprocess, sys, time
begun = time.monotonic()
out = subprocess.run(sys.argv[1:], stdout=subprocess.PIPE, text=True, check=True).stdout
print(json.dumps([time.monotonic() - begun, int(out.split()[-1])]))
"""

LOGINS = "journalctl --sync; journalctl --unit ssh --output cat | grep --count ^Accepted"


class Row(Record):
    """The medians of one command of one version."""

    command: str
    version: str
    seconds: float
    programs: float
    """That the command starts itself."""
    logins: float
    """As the sshd of all nodes have logged them."""


def measure(lab: Lab, commits: Sequence[str], runs: int) -> list[Row]:
    """Return a row for each command and version."""
    results: dict[tuple[str, str], list[tuple[float, ...]]] = {}
    with _prepare(lab, commits) as folders:
        versions = list(folders)
        for number in range(runs + 1):
            for version in versions[number % len(versions) :] + versions[: number % len(versions)]:
                try:
                    for command, line in COMMANDS.items():
                        results.setdefault((command, version), []).append(_run(lab, folders[version], line))
                finally:
                    _remove_guests(lab)
    rows = []
    for command in COMMANDS:
        for version in versions:
            seconds, programs, logins = (median(list(values)) for values in zip(*results[command, version][1:]))
            rows.append(Row(command=command, version=version, seconds=seconds, programs=programs, logins=logins))
    return rows


def judge(rows: Sequence[Row], commit: str) -> Iterator[Aim]:
    """Yield the aims of the installed version beside a commit."""
    seconds = {(row.command, row.version): row.seconds for row in rows}
    for command in HALVED:
        ratio = seconds[command, INSTALLED] / seconds[command, commit]
        yield Aim(what=f"{command}: time beside {commit}, at most", aim=0.5, measured=ratio, is_reached=ratio <= 0.5)


@contextlib.contextmanager
def _prepare(lab: Lab, commits: Sequence[str]) -> Iterator[dict[str, str]]:
    """Give the cluster a pool in a shared folder, and return the folder of each version's code on n1."""
    text = lab.run("n1", "cat", "/root/kvmha-cluster/cluster.yaml", timeout=60).out
    with contextlib.ExitStack() as stack:
        pool, files = (Path(stack.enter_context(tempfile.TemporaryDirectory())) for _ in range(2))
        pool.chmod(0o755)
        (files / "boot.raw").write_bytes(BOOT_SECTOR.ljust(8 << 20, b"\0"))
        for node in lab.plan.nodes:
            for here, there in ((pool, POOL), (files, FILES)):
                share(here, lab.leader(node.name), there)
                stack.callback(lab.run, node.name, "umount", "--lazy", there, timeout=60)
            lab.write_file(node.name, DESCRIPTION, f"{text}pools:\n  - {{name: nas, folder: {POOL}}}\n")
            stack.callback(lab.run, node.name, "rm", "-rf", DESCRIPTION, "/var/lib/kvmha/pools", timeout=60)
        folders = {INSTALLED: "/usr/lib/python3/dist-packages"}
        for number, commit in enumerate(commits):
            archive = subprocess.run(["git", "archive", f"--prefix={number}/", commit, "kvmha"], capture_output=True)
            if archive.returncode:
                raise UserError(f"--beside: no such commit: {commit}")
            subprocess.run(["tar", "--extract", "--directory", files], input=archive.stdout, check=True)
            folders[commit] = f"{FILES}/{number}"
        lab.run("n1", "python3", "-m", "compileall", "-q", FILES, timeout=600)
        yield folders


def _run(lab: Lab, folder: str, line: str) -> tuple[float, int, int]:
    lab.run("n1", "crm_resource", "--wait", "--timeout=120s", timeout=150)
    before = _count_logins(lab)
    argv = ("/usr/bin/python3", "-c", TIME, "/usr/bin/python3", "-c", COUNT, folder, *line.split())
    seconds, programs = json.loads(lab.run("n1", *argv, timeout=600).out)
    return seconds, programs, _count_logins(lab) - before


def _count_logins(lab: Lab) -> int:
    return sum(int(lab.run(node.name, "sh", "-c", LOGINS, timeout=60, ok=(0, 1)).out) for node in lab.plan.nodes)


def _remove_guests(lab: Lab) -> None:
    """Remove the guests with the records of their disks, so that each round finds the same cluster."""
    for name in ("new2", "new1"):
        lab.run("n1", "kvmha", "guest", "remove", name, "--confirm", name, timeout=300, ok=(0, 2))
    if blocks.DISKS.place in lab.run("n1", *cib.query_argv(), timeout=60).out:
        block = f'<cluster_property_set id="{blocks.DISKS.place}"/>'
        lab.run("n1", "cibadmin", "--delete", "--xml-text", block, timeout=60)
    lab.run("n1", "find", POOL, "-name", "*.qcow2", "-delete", timeout=60)
