"""Give a cluster the quorum device of its description, new or while it runs.

corosync reloads two_node and the device (votequorum_readconfig in exec/votequorum.c). Until the device votes, a pair
has quorum by its two nodes, so both have to be online.
"""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.features.apply import new_cluster_by_ssh as by_ssh
from kvmha.features.apply.apply_plan import WantedCluster
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.host_preparation import HostPreparation
from kvmha.features.apply.new_cluster import quorum_device_host
from kvmha.remedy import advise, with_remedy
from kvmha.tools.corosync import corosync_edits, corosync_quorumtool, qdevice_certificates
from kvmha.tools.fencing import sbd

UNIT = "corosync-qdevice"

CONNECT = """timeout 10 bash -c 'exec </dev/tcp/"$0"/"$1"' "$@" """

HAS_SBD_DISK = f"grep -qs '^SBD_DEVICE=.*/' {' '.join(sbd.SETTINGS)}"

# Debian's package enables sbd. Any unit that needs corosync would then start it, beside a Pacemaker that knows nothing.
ENABLE = f"""\
set -e
if systemctl --quiet is-enabled sbd 2>/dev/null && ! systemctl --quiet is-active sbd; then
    systemctl --quiet disable sbd
fi
systemctl --quiet enable {UNIT}
"""

VOTE_TIMEOUT_S = 60.0


def is_missing(hosts: HostPreparation) -> bool:
    """Tell whether a host lacks the described device, or runs corosync without it."""
    return hosts.description.quorum.device is not None and any(
        not quorum_device_host(survey.conf) or ("corosync" in survey.active and UNIT not in survey.active)
        for survey in hosts.surveys.values()
    )


def certificate_errors(hosts: HostPreparation) -> Iterator[str]:
    """Yield why the hosts that lack a certificate for the device cannot get one."""
    device = hosts.description.quorum.device
    if device is None or not _list_without_certificate(hosts):
        return
    try:
        hosts.shell.run(device.host, qdevice_certificates.READ_AUTHORITY)
    except ApplyError as error:
        yield f"quorum device {error}"


def addition_errors(hosts: HostPreparation) -> Iterator[str]:
    """Yield why a running cluster cannot get the device."""
    device = hosts.description.quorum.device
    if device is None:
        return
    for node, survey in hosts.surveys.items():
        if not hosts.shell.succeeds(node, CONNECT, device.host, str(device.port)):
            remedy = "start corosync-qnetd there, and open that TCP port"
            yield f"{node}: does not reach the quorum device at {device.host}, port {device.port} ({remedy})"
        # sbd distrusts a quorum that may come later than its watchdog timeout (sbd-cluster.c).
        is_sbd_first = "sbd" in survey.active and not quorum_device_host(survey.conf)
        if is_sbd_first and not hosts.shell.succeeds(node, HAS_SBD_DISK):
            remedy = "docs/fencing.md has the steps"
            yield f"{node}: sbd runs without a disk already, and may reset it for a new quorum device ({remedy})"
    yield from certificate_errors(hosts)


def _list_without_certificate(hosts: HostPreparation) -> list[str]:
    device = hosts.description.quorum.device
    if device is None or device.tls == "off":
        return []
    return [node for node in hosts.shell.names if not hosts.shell.succeeds(node, qdevice_certificates.IS_INSTALLED)]


def install_certificates(hosts: HostPreparation) -> None:
    """Have the device's machine sign a certificate for each host that has none. Raises ApplyError."""
    device = hosts.description.quorum.device
    nodes = _list_without_certificate(hosts)
    if device and nodes and hosts.announce(f"get certificates from the quorum device for {', '.join(nodes)}"):
        for node in nodes:
            qdevice_certificates.install(hosts.shell.run, node, device.host, hosts.description.cluster)


def add(hosts: HostPreparation, wanted: WantedCluster) -> None:
    """Add the device to the running cluster; one that does not vote is taken out again. Raises ApplyError."""
    install_certificates(hosts)
    if not hosts.announce(f"add the quorum device {quorum_device_host(wanted.corosync)}"):
        return
    before = {node: survey.conf for node, survey in hosts.surveys.items() if not quorum_device_host(survey.conf)}
    after = {node: corosync_edits.replace_section(text, wanted.corosync, "quorum") for node, text in before.items()}
    hosts.run_on(hosts.shell.names, ENABLE)
    try:
        _load(hosts, after)
        hosts.run_on(hosts.shell.names, f"systemctl start {UNIT}")
        wait_for_vote(hosts)
    except ApplyError as error:
        if before.keys() != hosts.surveys.keys():
            raise
        hosts.run_on(hosts.shell.names, f"systemctl --quiet disable --now {UNIT}")
        _load(hosts, before)
        raise ApplyError(f"{error}; the cluster goes on without the device") from None


def _load(hosts: HostPreparation, by_node: dict[str, str]) -> None:
    for node, text in by_node.items():
        hosts.shell.run(node, by_ssh.WRITE_CONF, given=text)
    by_ssh.reload_corosync(hosts.shell.host)


def query_votes(hosts: HostPreparation, node: str) -> corosync_quorumtool.Votes:
    """Return the votes as a node counts them. Raises CommandError."""
    return corosync_quorumtool.query(hosts.shell.access.host_of(node), timeout=hosts.shell.timeout_s)


def wait_for_vote(hosts: HostPreparation) -> None:
    """Wait until every node has the vote of the described device. Raises ApplyError, CommandError."""
    without = list(hosts.shell.names)
    for _ in hosts.shell.host.poll(VOTE_TIMEOUT_S * hosts.description.timing.patience, 1.0):
        without = [node for node in without if not query_votes(hosts, node).device]
        if not without:
            return
    raise ApplyError(
        with_remedy(
            f"{', '.join(without)}: the quorum device gives no vote",
            "see " + advise(f"journalctl -u {UNIT}", node=without[0], place="there"),
        )
    )
