"""Which disks pause their guest at an error, and that this is no difference from their definition."""

from __future__ import annotations

import pytest

from kvmha.tools.domain import differences, error_policy, next_start, parse_tree

DOMAIN = "<domain type='kvm'><name>web1</name><memory>1024</memory><devices>\n  <!-- für Anna -->{}</devices></domain>"


def define(driver="<driver name='qemu'/>", target="dev='vda'", kind="type='file'", more=""):
    return DOMAIN.format(f"<disk {kind}>{driver}<source file='/a'/><target {target}/>{more}</disk>")


@pytest.mark.parametrize(
    ("xml", "reads"),
    [
        (define(), "stop"),
        (define(driver=""), "stop"),
        (define(driver="<driver rerror_policy='report'/>"), "report"),
        (define(target="dev='hda'"), "stop"),
        (define(target="dev='sda' bus='usb'"), "stop"),
        (define(more="<shareable/>"), "stop"),
    ],
)
def test_a_disk_without_a_policy_gets_one_that_is_no_change(xml, reads):
    started = error_policy.with_stop(xml)
    driver = parse_tree(started).find("devices/disk/driver")
    assert (driver.get("error_policy"), driver.get("rerror_policy"), "für Anna" in started) == ("stop", reads, True)
    assert error_policy.device_with_stop(parse_tree(xml).find("devices/disk")).find("driver").attrib == driver.attrib
    assert error_policy.with_stop(started) == started
    assert differences.describe_differences(xml, started) == next_start.describe_waiting(started, xml) == []


@pytest.mark.parametrize(
    "xml",
    [
        *(define(driver=f"<driver error_policy='{policy}'/>") for policy in ("stop", "report", "ignore", "enospace")),
        *(define(kind=f"type='block' device='{device}'") for device in ("cdrom", "floppy", "lun")),
        define(kind="type='vhostuser'"),
        define(target="dev='sda' bus='sd'"),
        define(target="dev='nvme0n1'"),
        define(more="<readonly/>"),
        define(more="<transient/>"),
        DOMAIN.format(""),
    ],
)
def test_an_own_policy_stays_and_other_devices_get_none(xml):
    assert error_policy.with_stop(xml) == xml


def test_another_policy_waits_for_the_next_start():
    edited = define(driver="<driver name='qemu' error_policy='report'/>")
    (line,) = next_start.describe_waiting(error_policy.with_stop(define()), edited)
    assert "disk vda: driver error_policy" in line
