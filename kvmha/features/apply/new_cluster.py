"""Make a cluster of nodes: corosync's configuration and keys on all of them, and both daemons running.

pcs does it where it is installed, because it reaches the other nodes by its own daemon; otherwise ssh does. Every step
checks whether it has been taken already, so an interrupted run can simply be repeated.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable

from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.apply import apply_plan, corosync_items, new_cluster_by_ssh
from kvmha.features.apply.apply_plan import WantedCluster
from kvmha.host import CommandFailed, Host
from kvmha.nodes import own_name
from kvmha.remedy import about, advise
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import first_cib, pcs

PASSWORD = "HACLUSTER_PASSWORD"

STEP_TIMEOUT_S = 300.0
ATTEMPTS = 3
TIMEOUT_HINT = "--request-timeout"
"""The option that pcs suggests if a node did not answer in time."""

JOIN_TIMEOUT_S = 120

SETUP_TOTEM = (
    "consensus",
    "hold",
    "join",
    "max_messages",
    "token",
    "token_coefficient",
    "token_retransmit",
    "token_retransmits_before_loss_const",
    "window_size",
)
"""Options of totem that pcs cluster setup accepts (pcs(8)); the rest of the section has options of its own."""

SETUP_LINK = {
    "knet_link_priority": "link_priority",
    "knet_ping_interval": "ping_interval",
    "knet_ping_timeout": "ping_timeout",
    "knet_ping_precision": "ping_precision",
    "knet_pong_count": "pong_count",
    "knet_transport": "transport",
    "mcastport": "mcastport",
}
"""By key of totem's interface section, the option of pcs."""

SETUP_QUORUM = ("auto_tie_breaker", "last_man_standing", "last_man_standing_window", "wait_for_all")


def set_up_cluster(host: Host, wanted: WantedCluster, progress: Callable[[str], None]) -> None:
    """Set the cluster up and wait for its nodes. Raises UserError, CommandError."""
    names = tuple(node.name for node in wanted.description.nodes)
    if own_name(host, names) not in names:
        raise UserError(about(host.name(), f"not a node of the cluster (run this on one of {', '.join(names)})"))
    if pcs.is_installed(host):
        _set_up_with_pcs(host, wanted, progress)
    elif host.which("ssh"):
        new_cluster_by_ssh.set_up_cluster(host, wanted, progress)
    else:
        raise UserError("neither pcs nor ssh is installed on this node (install one of them)")
    wait_for_nodes(host, names)


def _set_up_with_pcs(host: Host, wanted: WantedCluster, progress: Callable[[str], None]) -> None:
    if not os.environ.get(PASSWORD):
        raise UserError(
            about(PASSWORD, "not set (expected the password that the user hacluster has on all nodes, for pcs)")
        )
    progress("authenticate the nodes to each other")
    _run_pcs(host, auth_argv(wanted), given=f"{os.environ[PASSWORD]}\n")
    if apply_plan.read_live_corosync(host) is None:
        progress(f"set up the cluster {wanted.description.cluster}")
        _run_pcs(host, cluster_setup_argv(wanted))
    if lacks_quorum_device(host, wanted):
        progress(f"add the quorum device {quorum_device_host(wanted.corosync)}")
        _run_pcs(host, quorum_device_argv(wanted))
    first_cib.write(host)
    progress("start the cluster on all nodes, now and at boot")
    _run_pcs(host, pcs.enable_argv())
    _run_pcs(host, pcs.start_argv(JOIN_TIMEOUT_S))


def setup_argvs(wanted: WantedCluster) -> list[tuple[str, ...]]:
    """Return all commands of a first set-up; pcs asks for the password."""
    device = [quorum_device_argv(wanted)] if quorum_device_host(wanted.corosync) else []
    return [auth_argv(wanted), cluster_setup_argv(wanted), *device, pcs.enable_argv(), pcs.start_argv(JOIN_TIMEOUT_S)]


def auth_argv(wanted: WantedCluster) -> tuple[str, ...]:
    """Return the command that authenticates the nodes and the quorum device to each other."""
    names = {node.name: node.addresses[0] for node in wanted.description.nodes}
    witness = quorum_device_host(wanted.corosync)
    return pcs.host_auth_argv({**names, **({witness: ""} if witness else {})})


def quorum_device_host(text: str | None) -> str:
    """Return the host of the quorum device in a corosync.conf; empty if there is none."""
    return corosync_conf.parse(text or "").section("quorum").section("device").section("net").value("host")


def lacks_quorum_device(host: Host, wanted: WantedCluster) -> bool:
    """Tell whether the wanted quorum device is missing, and pcs can add it."""
    return (
        pcs.is_installed(host)
        and bool(quorum_device_host(wanted.corosync))
        and not quorum_device_host(apply_plan.read_live_corosync(host))
    )


def quorum_device_commands(wanted: WantedCluster) -> str:
    """Return the commands that give a running cluster its quorum device."""
    trust = pcs.host_auth_argv({quorum_device_host(wanted.corosync): ""})
    return f"{shlex.join(trust)} && {shlex.join(quorum_device_argv(wanted))}"


def wait_for_nodes(host: Host, names: tuple[str, ...], *, patience: int = 1) -> None:
    """Wait until the cluster has a coordinator, quorum, and these nodes. Raises UserError."""
    missing = "an answer of the cluster"
    limit = JOIN_TIMEOUT_S * patience
    for _ in host.poll(limit, 0.3 * patience**2):
        status = LiveCluster(host).try_status()
        if status is not None and status.is_quorate:
            # A node whose Pacemaker has yet to join counts as online, and nothing starts before it is probed.
            online = {node.name for node in status.nodes if node.is_online and not node.is_pending}
            missing = ", ".join(name for name in names if name not in online)
            if not missing:
                return
    raise UserError(
        f"still waiting for {missing} after {limit} s, giving up",
        "see " + advise("journalctl -u corosync -u pacemaker", place="there"),
    )


def _run_pcs(host: Host, argv: tuple[str, ...], given: str = "") -> None:
    """Run pcs, and retry if it gave up on a busy node: some of its commands allow a node no more than 60 s."""
    for tries_left in reversed(range(ATTEMPTS)):
        try:
            host.run(*argv, given=given, timeout=STEP_TIMEOUT_S, env={"HOME": os.environ.get("HOME", "/root")})
            return
        except CommandFailed as error:
            message = " ".join((error.done.err or error.done.out).split())
            if not tries_left or TIMEOUT_HINT not in message:
                raise UserError(about(" ".join(argv[:3]), f"{message[-600:]}")) from None


def cluster_setup_argv(wanted: WantedCluster) -> tuple[str, ...]:
    """Return the command that has pcs write the wanted corosync.conf."""
    root = corosync_conf.parse(wanted.corosync)
    totem = root.section("totem")
    quorum = root.section("quorum")
    argv = [pcs.PROGRAM, "cluster", "setup", totem.value("cluster_name")]
    for node in root.section("nodelist").all("node"):
        addresses = [value for key, value in node.values if key.startswith("ring") and key.endswith("_addr")]
        argv += [node.value("name"), *(f"addr={address}" for address in addresses)]
    argv += ["transport", "knet"]
    argv += [f"{key}={totem.value(key)}" for key in ("link_mode", "knet_pmtud_interval") if totem.value(key)]
    for number, link in enumerate(totem.all("interface")):
        options = [f"{SETUP_LINK[key]}={value}" for key, value in link.values if key in SETUP_LINK]
        if options:
            argv += ["link", f"linknumber={link.value('linknumber', str(number))}", *options]
    crypto = [f"{key}={totem.value(f'crypto_{key}')}" for key in ("cipher", "hash") if totem.value(f"crypto_{key}")]
    argv += ["crypto", *crypto] if crypto else []
    options = [f"{key}={value}" for key, value in totem.values if key in SETUP_TOTEM]
    argv += ["totem", *options] if options else []
    # pcs sets two_node for two nodes by itself, and with it wait_for_all.
    votes = [f"{key}={value}" for key, value in quorum.values if key in SETUP_QUORUM and not quorum.is_yes("two_node")]
    return (*argv, *(("quorum", *votes) if votes else ()))


def quorum_device_argv(wanted: WantedCluster) -> tuple[str, ...]:
    """Return the command that adds the quorum device."""
    device = corosync_conf.parse(wanted.corosync).section("quorum").section("device")
    own = [f"{key}={value}" for key, value in device.values if key in ("timeout", "sync_timeout")]
    net = [f"{key}={value}" for key, value in device.section("net").values]
    heuristics = [f"{key}={value}" for key, value in device.section("heuristics").values]
    argv = (pcs.PROGRAM, "quorum", "device", "add", *own, "model", "net", *net)
    return (*argv, "heuristics", *heuristics) if heuristics else argv


def change_corosync(host: Host, names: tuple[str, ...], fields: dict[str, str | None]) -> None:
    """Change what corosync reloads while it runs; ``names`` are all nodes. Raises UserError."""
    if not pcs.is_installed(host):
        new_cluster_by_ssh.change_fields(host, names, fields)
        return
    try:
        _change_by_pcs(host, fields)
    except UserError as by_pcs:
        # The nodes of a cluster that was set up by ssh may have no pcsd.
        try:
            new_cluster_by_ssh.change_fields(host, names, fields)
        except UserError as by_ssh:
            raise UserError(f"{by_pcs}; {by_ssh}") from None


def _change_by_pcs(host: Host, fields: dict[str, str | None]) -> None:
    """pcs changes no link of a running cluster. But with a change of totem it sends all of this node's file."""
    totem = {name.removeprefix("totem."): value for name, value in fields.items() if name.startswith("totem.")}
    links = {name: value for name, value in fields.items() if not name.startswith("totem.")}
    before = host.read(corosync_conf.PATH)
    if links:
        host.write(corosync_conf.PATH, corosync_items.replace_fields(before, links))
    try:
        _run_pcs(host, pcs.totem_argv(totem or {"token": corosync_conf.parse(before).section("totem").value("token")}))
    except BaseException:
        # The next run finds what is left to do in this file.
        host.write(corosync_conf.PATH, before)
        raise
