"""The node on which the zoo lives without a cluster."""

from __future__ import annotations

import pytest

from kvmha.actions.pools.folder_storage import FolderStorage
from kvmha.actions.sandbox import copy_boot
from kvmha.cluster.description import stored_description
from kvmha.host import Host
from tests import backup_workplace, private_libvirt
from tests.zoo import keeper
from tests.zoo.animals import POOLS
from tests.zoo.one_node import DESCRIPTION, one_node

PROGRAMS = ("ceph-osd", "nbdkit", "ovs-vsctl", "swtpm")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """A node with what the zoo starts from, a pool, and an empty repository."""
    missing = [private_libvirt.missing(), *backup_workplace.missing_parts()]
    missing += [f"{name} is not installed" for name in PROGRAMS if Host().which(name) is None]
    if any(missing):
        pytest.skip(", ".join(filter(None, missing)))
    with one_node(tmp_path_factory.mktemp("zoo")) as node, pytest.MonkeyPatch.context() as patch:
        # The lab waits for as long as a real proof does.
        patch.setattr(copy_boot, "STEADY_S", 1.0)
        # n2 is off, so it cannot show that it has the pool's folder too.
        patch.setattr(FolderStorage, "_refuse_unshared", lambda *_: None)
        stored_description.write(node.pacemaker.root, DESCRIPTION + POOLS)
        keeper.furnish(node.folder)
        backup_workplace.Workplace(node.folder)
        yield node
