"""Record in the cluster which services have answered, so that every node knows it after a migration or a failover.

The monitor notes the first answer only on its own node: a write of its own could abort a migration's transition.
"""

from __future__ import annotations

from kvmha.actions.guest_config.guest_resource import GuestResource, list_guests_on
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.ocf import state_file
from kvmha.policy.guests import service_check
from kvmha.store.blocks import ANSWERED
from kvmha.tools.pacemaker import consent
from kvmha.tools.pacemaker.cib import Element, own_properties
from kvmha.tools.qemu import qemu_process


@on.change_of(on.configuration, on.agent_notes)
def record_answers(live: LiveCluster) -> bool:
    """Record those of this node's guests; tell whether nothing is left to do. Raises CommandError, UserError."""
    recorded = own_properties.read(live.records, ANSWERED)
    guests = list_guests_on(live, live.here)
    answered = {
        ANSWERED.name_of(guest.name): digest
        for guest in guests
        if (digest := _read_answered(guest)) and consent.may_act(live.document, live.status, guest.name)
    }
    if answered.items() <= recorded.items():
        return True

    def edit(root: Element) -> None:
        # A guest may have been removed since; the change of the configuration starts the next run.
        if live.has_same_epoch(root):
            own_properties.write(root, ANSWERED, {**recorded, **answered})

    return live.edit_when_quiet(edit)


def _read_answered(guest: GuestResource) -> str:
    """Return the digest of a guest's present probes if they have answered here; else nothing."""
    noted = state_file.read(guest.host, service_check.ANSWERED_FILE, guest.name).get("answered")
    if not noted:
        return ""
    probes = service_check.select_probes(guest.param("service_probe"), guest.param("monitor_scripts"))
    uuid = qemu_process.complete_identity(guest.host, guest.identity).uuid
    return noted if noted == service_check.digest_probes(uuid, probes) else ""
