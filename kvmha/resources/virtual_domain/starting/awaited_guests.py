"""Find out which of the guests in a guest's field ``after`` do not answer yet."""

from __future__ import annotations

from functools import partial

from kvmha.ocf import codes
from kvmha.policy.guests.guest_state import AWAKE, WAIT_LIMIT_S
from kvmha.policy.guests.service_check import is_address
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.resources.virtual_domain.monitoring import service_probes
from kvmha.resources.virtual_domain.starting import peer_check
from kvmha.tools import libvirt as libvirtd
from kvmha.tools.libvirt import LibvirtError, LibvirtSilent
from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.pacemaker.cib import guest_order, node_status, target_role
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain

CLUSTER_LIMIT = 5.0
"""Seconds for each answer of the cluster."""


class AwaitedGuests:
    """Those guests as the cluster sees them at one moment, without the ones that are meant to be stopped.

    ``is_for_failure``: they may explain why the guest's own service fails. Then stopped ones count too, and those that
    they need in turn, and one without a probe is silent for as long as it may boot. Raises CommandError, UserError.
    """

    def __init__(self, agent: VirtualDomain, *, is_for_failure: bool = False) -> None:
        self._agent = agent
        self.at = agent.host.now()
        self._is_for_failure = is_for_failure
        self._document = cib.query_document(agent.host, timeout=min(CLUSTER_LIMIT, agent.time_left() / 4))
        self._status = crm_mon.query_again(agent.host, timeout=min(CLUSTER_LIMIT, agent.time_left() / 4))
        live = self._document.records
        after = guest_order.read_after(live)
        names = list(after.get(agent.env.instance, ()))
        if is_for_failure:
            for name in names:
                names += [other for other in after[name] if other not in (*names, agent.env.instance)]
        named = filter(None, map(live.resource, names))
        self._guests = [
            live.effective(guest) for guest in named if is_for_failure or not target_role.is_stopped(live, guest)
        ]

    def find_silent(self, seconds: float) -> tuple[str, ...]:
        """Ask all at the same time, and return those that have not answered within so long."""
        calls = [partial(self._is_answering, guest, seconds) for guest in self._guests]
        answers = self._agent.host.call_in_parallel(calls, what="the guests", timeout=seconds + 1.5)
        return tuple(guest.id for guest, answer in zip(self._guests, answers) if answer is not True)

    def _is_answering(self, resource: cib.Resource, seconds: float) -> bool:
        """Ask a guest's service; without one its guest agent; without that, whether its processors run."""
        host = self._agent.host
        status = self._status.resource(resource.id)
        if status is None or not status.nodes or status.is_failed or status.pending in ("Starting", "Stopping"):
            return False
        env = self._agent.env.replace(instance=resource.id, params=dict(resource.params), timeout=seconds)
        other = type(self._agent)(env, host)
        node = status.nodes[0]
        probes = [probe for probe in service_probes.list_probes(other) if is_address(probe) or host.exists(probe)]
        if probes:
            findings = (service_probes.run_probe(other, resource.id, probe, seconds) for probe in probes)
            return all(finding.code == codes.SUCCESS for finding in findings)
        is_lost = not any(each.name == node and each.is_online and not each.is_unclean for each in self._status.nodes)
        if self._is_for_failure and (is_lost or self._is_new(resource.id, other.param("boot_timeout"))):
            return False
        is_here = node == peer_check.own_name(self._agent)
        uri = other.param("hypervisor") if is_here else migration_parameters.peer_uri(other, node)
        libvirt = libvirtd.Libvirt(host, uri, other.time_left)
        guest = other.guest_by_parameters()
        if guest is None:
            return True
        try:
            domain = libvirt.domain(guest)
            xml = libvirt.live_definition(guest) or ""
        except LibvirtError as error:
            # Where the nodes do not reach each other's libvirt, the cluster's word is all that there will be.
            return not isinstance(error, LibvirtSilent)
        # Many guests have the channel, and no agent behind it.
        is_booting = qemu_process.parse_agent_channel(xml) == "disconnected" and self._is_new(resource.id, WAIT_LIMIT_S)
        return domain is not None and domain.seen.state in AWAKE and not is_booting

    def _is_new(self, name: str, seconds: float) -> bool:
        since = self._agent.host.wall_clock() - seconds
        results = node_status.operation_results(self._document.root)
        return any((result.resource, result.operation) == (name, "start") and result.at > since for result in results)
