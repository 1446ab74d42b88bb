"""New guests get what makes them fast, as far as their nodes offer it; and nobody gets an emulated one unawares."""

from __future__ import annotations

import json
from xml.etree import ElementTree

import pytest

from kvmha.features.guests import installer
from kvmha.tools.domain import hyperv, sizes
from kvmha.tools.libvirt.capabilities import Capabilities, Offer
from tests.sim import clusters
from tests.sim.refusals import assert_refused
from tests.sim.tools import virsh
from tests.sim.verbs.guests import IMAGE, IMPORT, NEW, find_defined, to_import, with_files

WHOLE = Offer(hyperv=hyperv.FEATURES, address_bits=46)


def offer_on_n3(monkeypatch, offer):
    monkeypatch.setattr(Capabilities, "query_offer", lambda self: offer if "n3" in self._uri else WHOLE)


def find_named(world, rule):
    findings = json.loads(world.kvmha("n1", "cluster check --live --json", rc=0).out)["findings"]
    return [(each["subjects"], each["chain"]) for each in findings if each["rule"] == rule]


def test_an_emulated_guest_is_refused_when_it_is_made_and_named_by_the_check(monkeypatch):
    world = with_files()
    line = f"guest create new1 {NEW} disk=16M pool=one image={IMAGE}"
    assert "emulated" not in world.kvmha("n1", f"{line} --dry-run", rc=0).err
    assert find_named(world, "no-kvm") == find_named(world, "emulated-guest") == []
    world.nodes["n1"].files.remove("/dev/kvm")
    monkeypatch.setattr(virsh, "MACHINE", virsh.MACHINE.replace('"kvm"', '"qemu"'))
    for command in (line, line.replace("disk=16M pool=one", f"disk={clusters.SHARED}/own.qcow2")):
        assert_refused(world, command, "new1: would be emulated, and many times slower on every node, as n1 has no KVM")
    line += " --override"
    for command in (f"{line} --dry-run", f"{line} --stopped", "guest clone new1 new2 --keep-identity --dry-run"):
        (warning,) = (each for each in world.kvmha("n1", command, rc=0).err.splitlines() if "is emulated" in each)
        assert (": is emulated: " in warning, "(this host has no /dev/kvm: " in warning) == (True, True)
    assert "emulated" not in world.kvmha("n1", "guest set new1 priority=3", rc=0).err
    assert find_named(world, "no-kvm") == [(["n1"], "there is no /dev/kvm")]
    assert find_named(world, "emulated-guest") == [(["new1"], "<domain type='qemu'>")]


@pytest.mark.parametrize(
    ("fields", "lacking"), [("", {"synic", "stimer"}), ("nodes=n1,n2", set())], ids=["all-nodes", "other-nodes"]
)
def test_an_imported_windows_gets_what_all_its_nodes_offer(monkeypatch, fields, lacking):
    offer_on_n3(monkeypatch, WHOLE.replace(hyperv=tuple(set(hyperv.FEATURES) - {"synic"})))
    world = to_import()
    files = world.nodes["n1"].files
    path = "/root/backup/qemu-server.conf"
    files.put(path, files.read(path) + b"ostype: win11\n")
    done = world.kvmha("n1", f"{IMPORT} {fields}", rc=0)
    assert done.err.count("old1: without Hyper-V's synic, stimer, which n3 does not offer") == bool(lacking)
    domain = ElementTree.fromstring(find_defined(world, "old1").xml)
    assert {each.tag for each in domain.findall("features/hyperv/*")} == set(hyperv.FEATURES) - lacking
    timers = {each.get("name"): each.get("present") for each in domain.findall("clock/timer")}
    assert timers == {"rtc": None, "hpet": "no", "hypervclock": "yes"}


@pytest.mark.parametrize(("bits", "most_gib"), [(36, 24), (39, 128)])
def test_the_room_of_a_large_guest_is_what_its_oldest_node_addresses(monkeypatch, bits, most_gib):
    offer_on_n3(monkeypatch, WHOLE.replace(address_bits=bits))
    world = with_files()
    world.kvmha("n1", f"guest create new1 memory=16G vcpu=1 network=none disk=16M image={IMAGE} --stopped", rc=0)
    assert sizes.parse_room(find_defined(world, "new1").xml).most_memory_mib == most_gib * 1024


@pytest.mark.parametrize(
    ("name", "folder", "system"),
    [
        (b"Debian 13.1.0 amd64 n", b"ISOLINUX", installer.LINUX),
        (b"CCCOMA_X64FRE_DE-DE_DV9", b"README.TXT", installer.WINDOWS),
        (b"mine", b"BOOTMGR.;1", installer.WINDOWS),
    ],
)
def test_an_installer_that_libosinfo_does_not_know(name, folder, system):
    world = with_files()
    world.nodes["n1"].files.put("/srv/new.iso", bytes(32768) + (b"\1CD001" + name).ljust(4096) + folder)
    line = f"guest create new1 {NEW} disk=16M pool=one iso=/srv/new.iso --dry-run"
    assert f"new1: its installer looks like {system} " in world.kvmha("n1", line, rc=0).out
    assert "looks like" not in world.kvmha("n1", f"{line} os=debian11", rc=0).out
