"""Keep this node's thin pools fit for replicas: they free what nobody uses, and zero what they give out.

Without zeroing, a write uncovers old data in the rest of its chunk, and other data on each node. DRBD's resync by
checksums then loses zeros that a guest has written: it finds them equal while their chunk is still missing.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.host import Host
from kvmha.tools import drbd
from kvmha.tools.block import block_device, lvm, thin_pools
from kvmha.tools.pacemaker.agent_names import DRBD_AGENT


@on.change_of(on.thin_pools)
def release_metadata_snapshots(host: Host, say: Callable[[str], None]) -> bool:
    """Release those of dead commands; tell whether no command has one. Raises CommandError, OSError."""
    released = lvm.release_metadata_snapshots(host)
    for pool in released or ():
        say(f"{pool}: released the metadata snapshot of an interrupted command, which kept blocks in use")
    return released == []


@on.change_of(on.thin_pools)
def switch_zeroing_on(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Have the pools below the replicas of our agent zero new chunks; tell whether all did. Raises CommandError."""
    host = live.host
    devices = [name for name in host.list_names(block_device.BLOCK) if name.startswith(block_device.DRBD)]
    if not thin_pools.query_without_zeroing(host, devices):
        return True
    primitives = live.records.primitives()
    own = {each.params.get("drbd_resource") for each in primitives if each.agent == DRBD_AGENT}
    replicas = drbd.parse_events(host.run(*drbd.events_argv(), timeout=drbd.TIMEOUT).out)
    volumes = (volume for replica in replicas if replica.resource in own for volume in replica.volumes)
    pools = thin_pools.query_without_zeroing(host, (f"{block_device.DRBD}{volume.minor}" for volume in volumes))
    for pool in pools:
        host.run(*lvm.UNDISTURBED, *thin_pools.zeroing_argv(pool), timeout=lvm.TIMEOUT_S)
        say(f"{pool}: zeroes its blocks from now on, as replicas would differ without that")
    return not pools
