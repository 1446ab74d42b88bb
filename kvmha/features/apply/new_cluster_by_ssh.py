"""Make a cluster of nodes without pcs: ssh writes the files as root, which is how crmsh reaches nodes too.

Every node is checked before anything is written. Keys that a node has already are kept, so an interrupted run can
simply be repeated.
"""

from __future__ import annotations

import base64
import functools
import os
from collections.abc import Callable, Iterable, Mapping

from kvmha.cluster.description.configuration.settings import sbd_delay_start_s
from kvmha.errors import UserError
from kvmha.features.apply import corosync_items
from kvmha.features.apply.apply_plan import WantedCluster
from kvmha.host import CommandError, CommandFailed, Host
from kvmha.nodes import own_name
from kvmha.nodes.access import NodeAccess
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_conf, qdevice_certificates
from kvmha.tools.drbd import shared_secret
from kvmha.tools.pacemaker import CIB_FILE, first_cib

CONNECT_TIMEOUT_S = 10
"""Seconds to reach a node for the first time: a new machine may still be busy with its boot."""

STEP_TIMEOUT_S = 120.0
"""Seconds for one step on one node: on a busy virtual machine a login by ssh alone may take half a minute."""

START_TIMEOUT_S = 180.0

KEY_BYTES = 128
"""Random bytes of a new key, written in hexadecimal: corosync.conf(5) takes keys of 128 to 4096 bytes."""

READ_FILES = """\
for file in corosync/corosync.conf corosync/authkey pacemaker/authkey; do
    echo "file $(base64 --wrap=0 "/etc/$file" 2>/dev/null)"
done
"""

# The contents come by standard input, and printf is a shell builtin, so no key shows in the list of processes.
# From 3.1.10 on, systemd makes /var/lib/corosync at corosync's first start, but corosync -t needs it before.
WRITE_FILES = """\
set -e
umask 077
put() {
    printf %s "$1" | base64 --decode >"$2.new"
    chown "$3" "$2.new"
    chmod "$4" "$2.new"
    sync "$2.new"
    mv "$2.new" "$2"
}
read -r conf
read -r key
read -r other
install --directory --mode=755 /etc/corosync
mkdir -p /var/lib/corosync /var/log/corosync
install --directory --mode=750 --owner=hacluster --group=haclient /etc/pacemaker
put "$other" /etc/pacemaker/authkey hacluster:haclient 640
put "$key" /etc/corosync/authkey root:root 400
put "$conf" /etc/corosync/corosync.conf root:root 644
corosync -t >&2
"""

WRITE_CONF = """\
set -e
cat >/etc/corosync/corosync.conf.new
chmod 644 /etc/corosync/corosync.conf.new
sync /etc/corosync/corosync.conf.new
mv /etc/corosync/corosync.conf.new /etc/corosync/corosync.conf
corosync -t >&2
"""


class ExistingFiles(Record):
    """The three files as a node has them, in bytes; empty if missing."""

    conf: bytes
    key: bytes
    other: bytes


def set_up_cluster(host: Host, wanted: WantedCluster, progress: Callable[[str], None]) -> None:
    """Write the cluster's files on all nodes and start it. Raises UserError."""
    names = tuple(node.name for node in wanted.description.nodes)
    progress("read the files of all nodes by ssh")
    existing = {name: _read_files(host, name) for name in names}
    _refuse_foreign(wanted, existing)
    require_certificates(host, wanted)
    key = _first_or_new_key(files.key for files in existing.values())
    other = _first_or_new_key(files.other for files in existing.values())
    for name in names:
        progress(f"configure {name}")
        # A cluster in use may still run on the other nodes, with the links and the cipher of that file.
        conf = (existing[name].conf if _has_resources(host) else b"") or wanted.corosync.encode()
        _run_on_node(
            host,
            name,
            WRITE_FILES,
            given="".join(f"{_encode(content)}\n" for content in (conf, key, other)),
        )
    if wanted.description.uses_drbd:
        _install_drbd_secret(host, names, key)
    first_cib.write(host)
    start_nodes(host, wanted, names, progress)


def _has_resources(host: Host) -> bool:
    return host.exists(CIB_FILE) and "<primitive" in host.read(CIB_FILE)


def _install_drbd_secret(host: Host, names: tuple[str, ...], key: bytes) -> None:
    """Have DRBD authenticate its peers from the first connection on. Raises UserError."""
    access = NodeAccess(host, own_name(host, names))
    hosts = [access.host_of(name) for name in names]
    try:
        if all(shared_secret.can_install(each, names) for each in hosts):
            for each in hosts:
                shared_secret.install(each, shared_secret.derive(key))
    except CommandError as error:
        raise UserError(about(shared_secret.PATH, error)) from None


def start_nodes(host: Host, wanted: WantedCluster, names: tuple[str, ...], progress: Callable[[str], None]) -> None:
    """Start the cluster on these nodes, now and at boot. Raises UserError."""
    services = ["corosync", *(["corosync-qdevice"] if _quorum_device(wanted) else []), "pacemaker"]
    units = " ".join(services)
    progress(f"start the cluster on {', '.join(names)}, now and at boot")
    # With sbd a node waits before it joins; started one after another, the nodes would add that up.
    sbd = wanted.description.sbd
    limit = START_TIMEOUT_S * wanted.description.timing.patience + (
        sbd_delay_start_s(wanted.description, sbd) if sbd else 0
    )
    script = f"systemctl --quiet enable {units} && systemctl start {units}"
    calls = [functools.partial(_run_on_node, host, name, script, limit=limit) for name in names]
    for result in host.call_in_parallel(calls, what="the start of the cluster", timeout=limit + STEP_TIMEOUT_S):
        if isinstance(result, BaseException):
            raise result


def change_fields(host: Host, names: tuple[str, ...], fields: Mapping[str, str | None]) -> None:
    """Change totem and its links in the file of every node, and have corosync reload it. Raises UserError."""
    texts = {name: _read_files(host, name).conf.decode(errors="replace") for name in names}
    for name, text in texts.items():
        _run_on_node(host, name, WRITE_CONF, given=corosync_items.replace_fields(text, fields))
    reload_corosync(host)


def reload_corosync(host: Host) -> None:
    """Have all nodes read their corosync.conf again (corosync-cfgtool(8), -R). Raises UserError."""
    try:
        host.run("corosync-cfgtool", "-R", timeout=STEP_TIMEOUT_S)
    except CommandError as error:
        raise UserError(f"corosync.conf: changed, but corosync did not reload it: {error}") from None


def _read_files(host: Host, name: str) -> ExistingFiles:
    lines = [line for line in _run_on_node(host, name, READ_FILES).splitlines() if line.split(" ")[0] == "file"]
    conf, key, other = (base64.b64decode(line.partition(" ")[2]) for line in lines)
    return ExistingFiles(conf=conf, key=key, other=other)


def _refuse_foreign(wanted: WantedCluster, existing: Mapping[str, ExistingFiles]) -> None:
    for name, files in existing.items():
        text = files.conf.decode(errors="replace")
        try:
            cluster = corosync_conf.parse(text).section("totem").value("cluster_name")
        except corosync_conf.CorosyncConfError as error:
            raise UserError(about(name, f"{corosync_conf.PATH}: {error}")) from None
        if cluster and cluster != wanted.description.cluster:
            remedy = corosync_conf.foreign_cluster_remedy(text, cluster)
            raise UserError(about(name, f"in another cluster: {cluster}: {remedy} (no node was changed)"))


def require_certificates(host: Host, wanted: WantedCluster) -> None:
    """Raise UserError if the quorum device needs certificates that this node lacks."""
    device = _quorum_device(wanted)
    if device and device.value("tls", "on") != "off" and not host.exists(qdevice_certificates.NODE_FOLDER):
        names = " ".join(node.name for node in wanted.description.nodes)
        command = f"corosync-qdevice-net-certutil -Q -n {wanted.description.cluster} {device.value('host')} {names}"
        raise UserError(f"quorum device: certificates missing (run {command}, then run this again)")


def _quorum_device(wanted: WantedCluster) -> corosync_conf.Section | None:
    net = corosync_conf.parse(wanted.corosync).section("quorum").section("device").section("net")
    return net if net.value("host") else None


def _first_or_new_key(keys: Iterable[bytes]) -> bytes:
    """Return the first key that a node has already, or a new one."""
    return next(filter(None, keys), b"") or os.urandom(KEY_BYTES).hex().encode()


def _encode(content: bytes) -> str:
    return base64.b64encode(content).decode()


def _run_on_node(host: Host, name: str, script: str, *, given: str = "", limit: float = STEP_TIMEOUT_S) -> str:
    """Run a script as root on a node, without ssh if it is this one, and return its output. Raises UserError."""
    access = NodeAccess(host, own_name(host, (name,)))
    argv = ssh.with_connect_timeout(access.argv(name, "sh", "-c", script), CONNECT_TIMEOUT_S)
    try:
        return host.run(*argv, given=given, timeout=limit).out
    except CommandFailed as error:
        message = " ".join((error.done.err or error.done.out).split())[-400:]
        if error.done.rc == ssh.UNREACHED and name != access.here:
            way = f"let root log in there without a password, such as by ssh-copy-id root@{name}, or install pcs"
            raise UserError(about(name, f"cannot be reached by ssh as root: {message} ({way})")) from None
        raise UserError(about(name, message)) from None
    except CommandError as error:
        raise UserError(about(name, error)) from None
