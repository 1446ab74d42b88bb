"""Wait for the end of an installation in a guest of the cluster: its first restart or power-off.

Invariant: nothing depends on the waiting. Without it the guest boots from its disk all the same, and keeps the
installer in its drive. So the guest is not claimed meanwhile, and may migrate or fail over.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Mapping

from kvmha.actions.admission import libvirt_access
from kvmha.actions.command_frame import claims
from kvmha.actions.command_frame.frame import UnfinishedError
from kvmha.actions.guest_config import change
from kvmha.actions.guest_config.addition import Addition
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.guest_data.running_guest import RunningGuest
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests import cdrom, install_media, power
from kvmha.features.guests.new_guest import NewGuest
from kvmha.host import CommandError, Host, ending_with_us
from kvmha.host.interruption import InterruptibleByDefault
from kvmha.nodes.access import NodeAccess
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.files import INSTALLATIONS
from kvmha.tools.domain import boot_order, drives
from kvmha.tools.libvirt import guest_events
from kvmha.tools.pacemaker.cib import target_role

POLL_S = 0.25
CLUSTER_POLL_S = 5.0
READY_S = 10.0

EJECTED = "ejected"

STOPPING_VERBS = ("guest restart", "guest remove")


class Listeners:
    """A process for each node that writes the events of its libvirt to a file."""

    def __init__(self, host: Host, domain: str) -> None:
        self._host = host
        self._domain = domain
        self._uris: Mapping[str, str] = {}
        self._pids: dict[str, int] = {}
        self._counts: dict[str, int] = {}

    def start(self, uris: Mapping[str, str], online: Iterable[str]) -> list[str]:
        """Listen to these nodes, and return those that cannot be heard. An installer may end within a second."""
        self._uris = uris
        self._host.make_private_folder(INSTALLATIONS.path)
        self.renew(online)
        for _ in self._host.poll(READY_S, POLL_S / 5):
            if all(self._read(node) for node in self._pids):
                break
        return [node for node in self._pids if not self._read(node).startswith(guest_events.READY)]

    @property
    def has_ending(self) -> bool:
        """Whether the guest's system has ended at all."""
        return any(guest_events.parse_endings(self._read(node), self._domain) for node in self._pids)

    def renew(self, online: Iterable[str]) -> None:
        """Listen again to those of the online nodes whose connection has ended."""
        for node in (node for node in online if node in self._uris):
            if node not in self._pids or self._host.wait(self._pids[node], timeout=0.0) is not None:
                argv = guest_events.listen_argv(self._uris[node])
                self._pids[node] = self._host.start(*ending_with_us(), *argv, log=self._path(node))

    def take_ending(self) -> tuple[str, str]:
        """Return how and on which node the guest's system has ended since the last call; nothing if it has not."""
        for node in self._pids:
            endings = guest_events.parse_endings(self._read(node), self._domain)
            count = self._counts.get(node, 0)
            self._counts[node] = len(endings)
            if endings[count:]:
                return endings[-1], node
        return "", ""

    def close(self) -> None:
        """End the processes, and remove their files."""
        while self._pids:
            node, pid = self._pids.popitem()
            self._host.end(pid)
            self._host.remove(self._path(node))

    def _path(self, node: str) -> str:
        return f"{INSTALLATIONS.path}/{os.getpid()}-{self._domain}-{node}"

    def _read(self, node: str) -> str:
        with contextlib.suppress(FileNotFoundError):
            return self._host.read(self._path(node)).rpartition("\n")[0]
        return ""


def list_uris(host: Host, params: Mapping[str, str], nodes: Iterable[str]) -> dict[str, str]:
    """Return where the libvirt of each of these nodes is reached."""
    return {node: libvirt_access.node_uri(host, params, node) for node in nodes}


def finish(
    host: Host,
    new: NewGuest,
    added: Addition,
    listeners: Listeners,
    options: ChangeOptions,
    *,
    timeout_s: float,
    is_stopped: bool,
) -> Addition:
    """Wait for the end of an installation, eject the installer, and have the guest run, or stay stopped.

    Raises UnfinishedError.
    """
    name = new.name
    remedy = "the cluster keeps the guest; " + advise(
        f"kvmha guest cdrom {name} --eject", condition="when it is installed, eject the installer:"
    )
    try:
        with InterruptibleByDefault():
            ending, node = _wait_for_end(host, new, listeners, timeout_s, is_stopped=is_stopped)
        if ending == guest_events.RESTART and is_stopped:
            # It has just been reset, and must not boot its system: that of a template would take an identity.
            RunningGuest(host, LiveCluster(host).require().records, name, node).cut_power()
        if ending == guest_events.POWER_OFF or is_stopped:
            power.switch_guest(host, name, "stop", options.replace(command="guest stop"), is_forced=ending != EJECTED)
        if ending != EJECTED:
            options.report(f"{name}: the installation has ended with a {ending}")
            drive = drives.list_drives(change.read_kept_text(LiveCluster(host).require().document, name))[0].target
            cdrom.change_medium(host, name, "", options.replace(command="guest cdrom"), drive=drive, is_forced=True)
        install_media.remove_copy(host, name, options)
        remedy = "it is installed; start it with " + advise(f"kvmha guest start {name}")
        if is_stopped:
            return added.replace(node="", error="")
        started = power.switch_guest(host, name, "start", options.replace(command="guest start"))
    except KeyboardInterrupt as interruption:
        interruption.args = (with_remedy(f"{name}: guest create was interrupted", remedy),)
        raise
    except (UserError, CommandError, OSError) as error:
        raise UnfinishedError(with_remedy(f"{error}\n{name}: guest create is unfinished", remedy)) from None
    return added.replace(node=started.node, error=started.error)


def _wait_for_end(
    host: Host, new: NewGuest, listeners: Listeners, timeout_s: float, *, is_stopped: bool
) -> tuple[str, str]:
    """Return how and where the installation has ended; the stop of a guest is requested if due. Raises UserError."""
    name = new.name
    asked_at = host.now()
    for _ in host.poll(timeout_s, POLL_S):
        ending, node = listeners.take_ending()
        if ending and not _is_being_stopped(host, name, node):
            if ending == guest_events.POWER_OFF or is_stopped:
                # At once: the next monitor would count a failure, and start the guest again.
                LiveCluster(host).edit(lambda root: target_role.write(root, name, target_role.STOPPED))
            return ending, node
        if host.now() >= asked_at + CLUSTER_POLL_S:
            asked_at = host.now()
            # The cluster may be electing, or fencing the guest's node.
            with contextlib.suppress(CommandError):
                live = LiveCluster(host).document
                if not boot_order.has_installer(change.read_kept_text(live, name)):
                    return EJECTED, ""
                if target_role.is_stopped(live.records, change.find_guest(live.records, name)):
                    raise UserError(
                        about(name, "was stopped during its installation"),
                        advise(f"kvmha guest start {name}", "starts it"),
                    )
                listeners.renew(LiveCluster(host).list_online())
    raise UserError(
        about(name, f"its installer has neither restarted nor powered off within {timeout_s / 60:g} minutes")
    )


def _is_being_stopped(host: Host, name: str, node: str) -> bool:
    """Tell whether the guest has ended because its power button was pressed. Raises CommandError."""
    if RunningGuest(host, LiveCluster(host).records, name, node).is_shutting_down():
        return True
    seen = LiveCluster(host).status.resource(name)
    live = LiveCluster(host).records
    if seen is None or seen.pending == power.STOPPING or target_role.is_stopped(live, change.find_guest(live, name)):
        return True
    return any(name in each.guests and each.verb in STOPPING_VERBS for each in claims.query(NodeAccess(host)))
