"""An image on Ceph is changed only if kvmha has made it, and deleted only if nothing has it open."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.actions.pools import rbd_storage
from kvmha.host import CommandError
from kvmha.policy.disks.pools import PoolDisk
from tests.fakes import FakeHost

DISK = PoolDisk(
    name="web1-vda",
    id="ab12",
    pool="ceph",
    kind="rbd",
    size=1 << 20,
    guest="web1",
    target="vda",
    place="rbd",
    source="rbd/web1-vda",
)

QUESTIONS = {"list_images", "read_metadata", "is_open", "query_size"}


@pytest.fixture
def rbd(mocker):
    rbd = mocker.patch.object(rbd_storage.rbd, "Rbd", autospec=True).return_value
    rbd.list_images.return_value = {DISK.name}
    rbd.read_metadata.return_value = DISK.id
    rbd.query_size.return_value = DISK.size
    return rbd


@pytest.fixture
def storage():
    return rbd_storage.RbdStorage(
        SimpleNamespace(name="ceph", rbd="rbd", user=None),
        None,
        SimpleNamespace(nodes=()),
        SimpleNamespace(host=FakeHost()),
        print,
    )


def list_changes(rbd):
    return [name for name, _arguments, _options in rbd.method_calls if name not in QUESTIONS]


def test_an_image_is_deleted_only_once_it_is_closed(rbd, storage):
    rbd.is_open.return_value = True
    with pytest.raises(CommandError, match="is open, and is not deleted"):
        storage.delete(DISK)
    assert list_changes(rbd) == []
    rbd.is_open.return_value = False
    storage.delete(DISK)
    assert list_changes(rbd) == ["rename", "remove"]


def test_another_image_of_that_name_is_left_alone(rbd, storage):
    rbd.read_metadata.return_value = ""
    with pytest.raises(CommandError, match="not made by kvmha"):
        storage.make(DISK, "n1")
    with pytest.raises(CommandError, match="not made by kvmha"):
        storage.grow(DISK, 2 * DISK.size, is_open=False)
    storage.delete(DISK)
    assert list_changes(rbd) == []
