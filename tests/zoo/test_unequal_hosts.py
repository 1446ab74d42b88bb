"""guest create and the preflight under KVM, where n2 has a poorer processor than n1."""

from __future__ import annotations

import pytest

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.features.migration import preflight
from kvmha.features.migration.context import MigrationContext
from kvmha.policy.migration.migration_devices import COLD
from kvmha.policy.migration_preflight import judge_migration
from kvmha.tools.domain.processor import parse_cpu
from tests import kvm
from tests.zoo.animals import FOLDER
from tests.zoo.test_under_kvm import IMAGE, start_pair, with_n2_online

pytestmark = [
    pytest.mark.slow(guards=("passthrough-unequal",)),
    pytest.mark.covers(
        "kvmha/actions/backup_store/",
        "kvmha/actions/guest_config/",
        "kvmha/actions/guest_data/",
        "kvmha/features/backup/",
        "kvmha/features/guests/",
        "kvmha/features/migration/",
        "kvmha/features/restore/",
        "kvmha/features/snapshots/",
        "kvmha/firmware/",
        "kvmha/resources/virtual_domain/",
        "kvmha/tools/",
        "kvmha/tools/network/",
    ),
]


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with start_pair(tmp_path_factory, lacks=("cx16",)) as started:
        # The first question has libvirt probe QEMU.
        started.second.virsh("domcapabilities")
        yield started


def test_a_new_guest_gets_what_both_have_and_migrates_to_the_poorer_host(pair):
    with with_n2_online():
        pair.create("kvm1", "memory=128M", f"disk={FOLDER}/kvm1.raw", IMAGE, "machine=pc")
    xml = pair.read_xml("kvm1")
    assert ("cx16" in parse_cpu(xml).disabled, "pc-i440fx-" in xml) == (True, True)
    assert "cx16=off" in pair.take_through("kvm1")


def test_a_guest_with_its_hosts_processor_is_refused_with_the_feature(pair):
    pair.create("kvm2", "memory=128M", "disk=8M", IMAGE, "cpu=host-passthrough")
    (pair.node.folder / "counting.xml").write_text(kvm.Counter(FOLDER, "kvm2").put_into(pair.read_xml("kvm2")))
    pair.kvmha("guest", "edit", "kvm2", f"{FOLDER}/counting.xml")
    pair.node.start("kvm2")
    try:
        with with_n2_online():
            context = MigrationContext(pair.node)
        judged = judge_migration(preflight.gather_preflight(context, GuestResource(context, "kvm2"), "n2"))
    finally:
        pair.node.stop("kvm2")
    assert judged.verdict == COLD
    assert judged.reasons[0].said.startswith("n2: its processor lacks features that the guest has: cx16 (")
