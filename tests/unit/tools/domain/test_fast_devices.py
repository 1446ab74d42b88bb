"""Hyper-V's features, and the kind of I/O of a disk that changes its storage."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from kvmha.actions.pools.disk_element import make_disk_element
from kvmha.tools.domain import disk_elements, hyperv, new_machine

# As virt-install 5 writes it, in short.
WINDOWS = """<domain type='kvm'><name>a</name><features><acpi/><hyperv><relaxed state='on'/><evmcs state='on'/></hyperv>
</features><clock><timer name='hpet' present='no'/><timer name='hypervclock' present='yes'/></clock></domain>"""


@pytest.mark.parametrize(
    ("offered", "features", "timers"),
    [
        ((*hyperv.FEATURES, "evmcs", "avic"), [*hyperv.FEATURES, "evmcs"], ["hpet", "hypervclock"]),
        (("relaxed", "synic", "stimer", "ipi", "evmcs"), ["relaxed"], ["hpet", "hypervclock"]),
        (("spinlocks", "vendor_id"), ["spinlocks"], ["hpet"]),
        ((), [], ["hpet"]),
    ],
)
def test_windows_gets_no_feature_that_qemu_would_refuse(offered, features, timers):
    domain = ElementTree.fromstring(hyperv.with_features(WINDOWS, offered))
    assert [each.tag for each in domain.findall("features/hyperv/*")] == features
    assert [each.get("name") for each in domain.findall("clock/timer")] == timers


@pytest.mark.parametrize("is_moved", [True, False], ids=["moved", "copied"])
@pytest.mark.parametrize(
    ("before", "kind", "after"),
    [("io='native'", "block", None), ("io='native'", "file", None), ("io='io_uring'", "file", "io_uring")],
)
def test_native_io_does_not_follow_a_disk_into_a_pool(is_moved, before, kind, after):
    xml = f"""<domain><name>a</name><devices><disk type='file'><driver name='qemu' cache='none' {before}/>
    <source file='/a'/><target dev='vda'/></disk></devices></domain>"""
    new = make_disk_element(kind, "raw", **{"dev" if kind == "block" else "file": "/b"})
    xml = disk_elements.replace_storage(xml, "vda", new) if is_moved else new_machine.with_storage(xml, {"vda": new})
    assert disk_elements.find_element(xml, "vda").find("driver").get("io") == after
