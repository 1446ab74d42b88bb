"""What kvmha disk and guest clone refuse is named when a definition is stored."""

from __future__ import annotations

import pytest

from kvmha.actions.admission import limits
from tests.fakes import FakeHost

KEY = "<encryption format='luks'><secret type='passphrase' usage='/a'/></encryption>"

BELOW = f"<backingStore type='file'><format type='raw'/><source file='/srv/base'>{KEY}</source></backingStore>"

ENCRYPTED = [
    "kvmha disk cannot move a disk: vda is encrypted, and its copy would not be",
    "cannot be cloned: vda: libvirt encrypts it, and would not encrypt the copy",
]


@pytest.mark.parametrize(
    ("inner", "expected"),
    [
        ("", []),
        ("<readonly/>", []),
        (KEY, ENCRYPTED),
        (BELOW, ENCRYPTED),
        (
            "<shareable/>",
            [
                "kvmha disk cannot grow or move a disk: vda is shareable, so others may write to it",
                "cannot be cloned: vda: other guests share it",
            ],
        ),
    ],
    ids=["plain", "read-only", "encrypted", "on an encrypted image", "shareable"],
)
def test_a_disk_that_is_not_copied_is_named(monkeypatch, inner, expected):
    monkeypatch.setattr(limits, "_chain_error", lambda *_: "")
    disk = f"<disk><driver type='qcow2'/><source file='/srv/a'/><target dev='vda'/>{inner}</disk>"
    xml = f"<domain><name>web1</name><memory>65536</memory><vcpu>1</vcpu><devices>{disk}</devices></domain>"
    assert [limit for limit in limits.find_limits(FakeHost(), xml) if "migrate" not in limit] == expected


def test_the_driver_for_glusterfs_is_named(monkeypatch):
    monkeypatch.setattr(limits, "_chain_error", lambda *_: "")
    source = "<source protocol='gluster' name='vms/a'><host name='nas'/></source>"
    disk = f"<disk type='network'><driver type='qcow2'/>{source}<target dev='vda'/></disk>"
    xml = f"<domain><name>web1</name><memory>65536</memory><vcpu>1</vcpu><devices>{disk}</devices></domain>"
    assert f"vda {limits.GLUSTER}" in list(limits.find_limits(FakeHost(), xml))


@pytest.mark.parametrize(("other", "is_named"), [("", True), ("<interface type='bridge'/>", False)])
def test_a_guest_that_its_node_cannot_reach_is_named(other, is_named):
    cards = f"<interface type='direct'><source dev='eth0' mode='bridge'/></interface>{other}"
    xml = f"<domain><name>web1</name><memory>1048576</memory><devices>{cards}</devices></domain>"
    assert any("macvtap" in limit for limit in limits.find_limits(FakeHost(), xml)) == is_named
