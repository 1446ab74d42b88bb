"""libvirt's hook: make the bridges of a guest's VLANs, and on the target of a migration promote its DRBD disks.

It also lets a guest go back to a snapshot of libvirt (snapshot_revert).

Pacemaker has no action on the target before the guest has arrived, and a migration must not need ssh. The source names
the disks in the guest's mark. libvirt waits for the hook, so the hook must not call libvirt; and it takes what the hook
prints for a new definition.
"""

from __future__ import annotations

import contextlib
import os
import sys
from typing import NoReturn

from kvmha.host import CommandError, Host
from kvmha.ocf.agent import OcfError
from kvmha.ocf.env import OcfEnv
from kvmha.policy.drbd.dual_primary_rules import TARGET
from kvmha.resources.drbd import dual_primary
from kvmha.resources.drbd.held_role import HeldRole
from kvmha.resources.virtual_domain.disks import snapshot_revert
from kvmha.resources.virtual_domain.disks.drbd_disks import HOOK_PREFIX, for_each
from kvmha.tools.domain import parse_tree
from kvmha.tools.network import bridges
from kvmha.tools.qemu import qemu_process

# Seconds; a busy node of the lab took 14 to promote two disks.
PROMOTION_LIMIT = 80.0
RELEASE_LIMIT = 30.0


def main() -> NoReturn:
    """Run the hook's process, and exit."""
    os._exit(run(sys.argv[1:], sys.stdin.buffer.read().decode(errors="replace"), Host()))


def run(arguments: list[str], xml: str, host: Host) -> int:
    """Handle one call: GUEST OPERATION, with the guest's definition. The reason of a failure goes to the source."""
    if arguments[1:2] == ["prepare"]:
        snapshot_revert.remove_bitmaps(host, arguments[0], xml)
        return _make_bridges(host, xml)
    instance, source, resources = qemu_process.parse_drbd_mark(xml)
    env = OcfEnv(action="migrate_from", instance=instance, migrate_source=source)
    if arguments[1:2] == ["release"]:
        _release(host, env, [name for name in resources if dual_primary.migration_side(host, name) == TARGET])
    elif arguments[1:2] == ["migrate"]:
        snapshot_revert.note_arrival(host, arguments[0])
        roles = [HeldRole(host, resource, env, timeout=PROMOTION_LIMIT) for resource in resources]
        try:
            with contextlib.ExitStack() as locks:
                for role in roles:
                    locks.enter_context(role.locked())
                for_each(host, roles, HeldRole.promote_as_target)
        except (OcfError, CommandError, OSError) as error:
            _release(host, env, resources)
            print(f"{HOOK_PREFIX}{error}", file=sys.stderr, flush=True)
            return 1
    return 0


def _make_bridges(host: Host, xml: str) -> int:
    for source in parse_tree(xml).findall("devices/interface[@type='bridge']/source[@bridge]"):
        name = source.attrib["bridge"]
        try:
            bridges.make_vlan_bridge(host, name)
        except CommandError as error:
            print(f"{HOOK_PREFIX}cannot make the bridge {name}: {error}", file=sys.stderr, flush=True)
            return 1
    return 0


def _release(host: Host, env: OcfEnv, resources: list[str]) -> None:
    with contextlib.suppress(CommandError, OSError):
        for_each(host, [HeldRole(host, name, env, timeout=RELEASE_LIMIT) for name in resources], HeldRole.release)
