"""Two libvirts with KVM and unequal processors: what kvmha compares and chooses, beside what libvirt and QEMU do."""

from __future__ import annotations

import contextlib
import uuid

import pytest

from kvmha.actions.admission import libvirt_access
from kvmha.host import Host
from kvmha.policy.hosts import cluster_processor
from kvmha.policy.hosts.processors import Cpu, CpuComparison, list_features
from kvmha.tools.domain import differences
from kvmha.tools.domain.processor import format_cpu, parse_cpu, set_cpu, set_machine
from tests import kvm

pytestmark = pytest.mark.system

LACKING = "cx16"
"""Every model has it, so it has to be switched off by name."""

CORES = "<cpu><topology sockets='1' cores='4' threads='1'/></cpu>"


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    with kvm.hosts(tmp_path_factory, (), (LACKING,)) as started:
        for host in started:
            # The first question has libvirt probe QEMU, which may take longer than the product waits.
            host.virsh("domcapabilities")
            host.libvirt = libvirt_access.connect(Host(), host.uri, timeout=3600)
        yield started


def define(cpu, kind="kvm"):
    xml = kvm.DOMAIN.format(name="web1", uuid=uuid.uuid4(), vcpus=4, cpu=CORES)
    return set_cpu(xml.replace("'kvm'", f"'{kind}'"), cpu)


@contextlib.contextmanager
def running(hosts, xml, folder, *options):
    """Start a guest on the first host, and give its live definition."""
    (folder / "web1.xml").write_text(xml)
    hosts[0].virsh("create", str(folder / "web1.xml"), *options)
    try:
        yield hosts[0].virsh("dumpxml", "web1")
    finally:
        for host in hosts:
            host.virsh("destroy", "web1", ok=False)


def test_a_guest_with_the_clusters_processor_migrates_both_ways(hosts, tmp_path):
    rich, poor = hosts
    nodes = [host.libvirt.processor() for host in hosts]
    baseline = rich.libvirt.baseline("kvm", [node.host_model for node in nodes])
    cpu = cluster_processor.choose_cpu(nodes, baseline)
    counter = kvm.Counter(tmp_path)
    common = set(nodes[0].features) & set(nodes[1].features) - {"invtsc"}
    for chosen in (cpu, cluster_processor.choose_cpu(nodes)):
        assert list_features(chosen, rich.libvirt.list_model_features(chosen.model)) == common
    xml = counter.put_into(set_machine(define(cpu), cluster_processor.choose_machine("q35", nodes)))
    with running(hosts, xml, tmp_path) as live:
        assert [line for line in differences.describe_differences(xml, live) if line.startswith("cpu")] == []
        for source, target in (hosts, (poor, rich)):
            counter.wait()
            assert not source.has_feature("web1", LACKING)
            assert target.libvirt.compare_cpu(source.virsh("dumpxml", "web1"), source.libvirt) == CpuComparison()
            source.migrate("web1", target)
        counter.wait()


@pytest.mark.parametrize(
    ("name", "kind"),
    [("host-passthrough", "kvm"), ("host-model", "kvm"), ("qemu64", "kvm"), ("host-model", "qemu"),
     ("x86-64-v2-AES", "qemu")],
)  # fmt: skip
def test_a_guest_with_four_cores_fits_its_own_node_and_lacks_only_what_the_other_lacks(hosts, tmp_path, name, kind):
    rich, poor = hosts
    with running(hosts, define(cluster_processor.parse_cpu_name(name), kind), tmp_path, "--paused") as live:
        assert rich.libvirt.compare_cpu(live) == CpuComparison()
        # Only the processor under KVM is poorer.
        assert poor.libvirt.compare_cpu(live, rich.libvirt) == CpuComparison(lacks=(LACKING,) * (kind == "kvm"))


def test_the_hosts_own_processor_changes_under_a_guest_on_the_way_to_the_richer_host(hosts, tmp_path):
    rich, poor = hosts
    with running((poor, rich), define(Cpu(mode="host-passthrough")), tmp_path, "--paused") as live:
        assert rich.libvirt.compare_cpu(live, poor.libvirt) == CpuComparison(adds=(LACKING,))
        assert not poor.has_feature("web1", LACKING)
        poor.migrate("web1", rich)
        assert rich.has_feature("web1", LACKING)


def test_libvirt_tells_a_feature_that_it_does_not_know(hosts):
    assert [hosts[0].libvirt.knows_feature(name) for name in ("svm", "avx512f", "avx512")] == [True, True, False]


def test_the_features_of_a_node_are_those_that_its_hypervisor_expands(hosts, tmp_path):
    for kind in ("kvm", "qemu"):
        node = hosts[0].libvirt.processor(kind)
        (tmp_path / "cpu.xml").write_text(format_cpu(node.host_model))
        expanded = hosts[0].virsh("hypervisor-cpu-baseline", str(tmp_path / "cpu.xml"), kind, "--features")
        assert set(node.features) == set(parse_cpu(f"<domain>{expanded}</domain>").required)
