"""What has been changed in a guest's definition at the standby site. The way back brings only its data home."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.actions.backup_store.new_home import adapt_guest
from kvmha.features.site import pull
from kvmha.features.site.pull_disks import FAILURES
from kvmha.tools.domain import completion
from kvmha.tools.domain.differences import describe_differences

if TYPE_CHECKING:
    from kvmha.features.site.standby import Standby
    from kvmha.policy.site import Replica

OWN_PARTS = ("disk ", "genid")
"""Each site has its own. The way back checks the disks by their targets and sizes."""


def list_changes(standby: Standby, replica: Replica) -> list[str]:
    """Return a line for each setting or device that is no longer as the switch has brought it from the home."""
    try:
        stored = pull.read_stored(standby, replica)
    except FAILURES as error:
        standby.report(f"{replica.guest}: its definition is not compared with that of its home: {error}")
        return []
    brought = adapt_guest(stored, disks={}, networks=standby.settings.networks, nodes=(), is_trusted=False)
    current = standby.read_definition(replica)
    # What the home's definition has left open, such as the version of its machine type, was chosen at its arrival.
    first, _notes = completion.complete(
        brought.xml, completion.read_identity(current), uuid=lambda: replica.uuid, mac=lambda: "", machine=lambda: ""
    )
    lines = describe_differences(first, current, hides_texts=True)
    return [line for line in lines if not line.startswith(OWN_PARTS)]
