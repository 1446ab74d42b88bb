"""What kvmha will not be able to do with a guest: said when its definition is stored, and not on the day."""

from __future__ import annotations

import contextlib

from kvmha.host import CommandError
from kvmha.policy import migration_devices
from kvmha.storage import layers
from kvmha.tools import qemu_block
from kvmha.tools.domain import devices
from kvmha.tools.domain import text as domain_text
from kvmha.tools.domain.disks import parse_hard_disks

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from kvmha.host import Host
    from kvmha.tools.domain.disks import Disk

STORAGE_LIMIT = 5.0


def find_limits(host: Host, xml: str) -> Iterator[str]:
    """Yield a sentence on each such thing."""
    for reason in migration_devices.judge_devices(devices.parse(xml)):
        if reason.effect in (migration_devices.FORBIDS, migration_devices.RULES_OUT):
            yield f"cannot migrate live: {reason.said}"
    for field, change in (("memory", domain_text.set_memory), ("vcpu", domain_text.set_vcpus)):
        try:
            change(xml, 1)
        except domain_text.SizeError as error:
            yield f"kvmha guest set cannot change {field}: {error} (kvmha guest edit can)"
    for target, disk in parse_hard_disks(xml).items():
        obstacle = qemu_block.layers_error(disk) or _chain_error(host, disk)
        if obstacle:
            yield f"{target} is backed up only while the guest runs, and restored only to a file: {obstacle}"


def _chain_error(host: Host, disk: Disk) -> str:
    def reach() -> str:
        try:
            with layers.reach(host, disk, write=False):
                return ""
        except layers.LayerError as error:
            return str(error)

    # What this node lacks is said elsewhere.
    with contextlib.suppress(CommandError):
        return host.call_with_timeout(reach, what="storage", timeout=STORAGE_LIMIT)
    return ""
