"""The comparison of two processors, and the one that all nodes have."""

from __future__ import annotations

import pytest

from kvmha.policy.hosts import cluster_processor
from kvmha.policy.hosts.cluster_processor import LEVELS, choose_cpu, describe_cpu, find_differences, parse_cpu_name
from kvmha.policy.hosts.processors import Cpu, CpuComparison, NodeProcessor, compare, format_features
from kvmha.tools.domain.processor import has_unlisted_ht, parse_cpu, set_cpu

BASE = ("cx16", *LEVELS["x86-64-v3"])


def node(model, *more, vendor="Intel", version=9_000_000, kind="kvm", models=("Haswell", "EPYC"), qemu="7.2"):
    return NodeProcessor(
        kind=kind, libvirt_version=version, host_model=Cpu(model=model, vendor=vendor, required=more),
        features=(*BASE, *more), models=(*models, model), model_features={model: BASE},
        machines=(f"pc-i440fx-{qemu}", f"pc-q35-{qemu}"),
    )  # fmt: skip


OLD = node("Haswell", "pcid")
NEW = node("Haswell", "pcid", "avx512f", "invtsc")
AMD = node("EPYC", vendor="AMD")
OWN = Cpu(mode="host-passthrough")


@pytest.mark.parametrize(
    ("guest", "source", "target", "changes"),
    [
        (Cpu(model="Haswell", required=("ht", "topoext")), OLD, OLD, {}),
        (Cpu(model="Haswell", required=("ht", "avx512f")), NEW, OLD, {"lacks": ("avx512f",)}),
        (Cpu(model="Haswell", required=("invtsc",)), NEW, OLD, {"lacks": ("invtsc",)}),
        (Cpu(model="Haswell"), OLD, OLD.replace(features=BASE[1:]), {"lacks": ("cx16",)}),
        (Cpu(model="Haswell", disabled=("cx16",)), OLD, OLD.replace(features=BASE[1:]), {}),
        (Cpu(model="Haswell-v4"), node("Haswell-v4"), OLD, {"lacks": ("the model Haswell-v4",)}),
        (OWN, NEW, OLD, {"lacks": ("avx512f",)}),
        (OWN, OLD, NEW, {"adds": ("avx512f",)}),
        (OWN, node("Haswell"), node("Haswell", "gds-no", "ssbd"), {"adds": ("gds-no", "ssbd"), "is_updated": True}),
        (OWN, node("Haswell", "gds-no"), node("Haswell"), {"lacks": ("gds-no",)}),
        (OWN, node("Haswell"), node("Haswell", "avx512f", "gds-no"), {"adds": ("avx512f", "gds-no")}),
        (OWN, node("Haswell"), node("Broadwell", "gds-no"), {"adds": ("gds-no",)}),
        (OWN, node("Haswell"), AMD, {"lacks": ("the vendor Intel",), "other_vendor": "AMD"}),
        (Cpu(model="Haswell", vendor="Intel"), OLD, AMD, {"lacks": ("the vendor Intel",), "other_vendor": "AMD"}),
        (Cpu(model="qemu64"), OLD, AMD, {"other_vendor": "AMD"}),
        (OWN, node("Haswell", "vmx", "vmx-ept", version=11_003_000), node("Haswell", "vmx"), {}),
    ],
)
def test_only_what_the_source_has_and_the_target_lacks_counts(guest, source, target, changes):
    assert compare(guest, source, target) == CpuComparison(**changes)


def test_the_common_processor_has_only_names_that_the_oldest_libvirt_knows():
    later = node("Haswell-v4", "gds-no", version=11_003_000)
    chosen = choose_cpu([NEW, later], later.host_model)
    assert chosen == Cpu(model="Haswell", vendor="Intel", disabled=("avx512f", "pcid"))
    assert find_differences(chosen, {"n1": NEW, "n2": later}) == {}
    assert choose_cpu([NEW]).required == ("avx512f", "pcid")


@pytest.mark.parametrize(
    ("nodes", "name"),
    [
        ([NEW, AMD], "x86-64-v3"),
        ([NEW, AMD.replace(features=LEVELS["x86-64-v2"])], "x86-64-v2"),
        ([NEW, AMD.replace(features=())], "qemu64"),
        ([node("EPYC", kind="qemu")], "x86-64-v2-AES"),
        ([node("EPYC", "pclmuldq", kind="qemu")], "x86-64-v2-AES,+pclmuldq"),
    ],
)
def test_two_vendors_and_emulated_nodes_get_a_generic_processor(nodes, name):
    assert (choose_cpu(nodes), describe_cpu(choose_cpu(nodes))) == (parse_cpu_name(name), name)


def test_a_guest_that_names_a_vendor_is_missed_on_the_other():
    assert find_differences(Cpu(model="Haswell", vendor="Intel"), {"n1": OLD, "n2": AMD}) == {
        "n2": ("the vendor Intel",)
    }


def test_the_machine_type_is_that_of_the_oldest_qemu():
    nodes = [node("Haswell", qemu="10.0"), OLD]
    assert [cluster_processor.choose_machine(name, nodes) for name in ("q35", "pc")] == ["pc-q35-7.2", "pc-i440fx-7.2"]
    assert [cluster_processor.is_too_new("pc-q35-10.0", each) for each in nodes] == [False, True]


@pytest.mark.parametrize("text", ["", "a b", "EPYC,", "EPYC,aes", "host-model,+aes", "<x>", "cluster,+aes", "EPYC\n"])
def test_a_bad_name_is_refused(text):
    with pytest.raises(ValueError):  # noqa: PT011 (its caller has the words)
        parse_cpu_name(text)


def test_a_long_list_is_cut():
    assert format_features("abcdefghij") == "a, b, c, d, e, f, g, h and 2 more"


@pytest.mark.parametrize(
    "present",
    ["", "<cpu/>", "<cpu mode='host-passthrough' check='none' migratable='on'><cache mode='passthrough'/></cpu>",
     "<cpu match='exact'><model>EPYC</model><topology cores='2'/><feature policy='require' name='svm'/></cpu>"],
)  # fmt: skip
@pytest.mark.parametrize("name", ["x86-64-v3", "host-model"])
def test_a_definition_gets_another_processor_and_keeps_its_topology(present, name):
    xml = set_cpu(f"<domain><name>a</name><os/>{present}</domain>", parse_cpu_name(name))
    assert (parse_cpu(xml), "topology" in xml) == (parse_cpu_name(name), "topology" in present)
    assert not any(word in xml for word in ("passthrough", "migratable", "match="))


@pytest.mark.parametrize(
    ("check", "inner", "is_hit"),
    [
        ("full", "<topology sockets='1' cores='2' threads='1'/>", True),
        ("full", "<topology sockets='2' cores='1' threads='2'/>", True),
        ("full", "<topology sockets='2' cores='1' threads='1'/>", False),
        ("full", "<topology cores='2'/><feature policy='require' name='ht'/>", False),
        ("none", "<topology cores='2'/>", False),
        ("full", "", False),
    ],
)
def test_the_guests_to_which_qemu_10_adds_ht(check, inner, is_hit):
    assert has_unlisted_ht(f"<domain><cpu check='{check}'>{inner}</cpu></domain>") == is_hit


def test_a_start_needs_the_features_of_the_model_too_but_not_those_that_qemu_leaves_out():
    epyc = AMD.replace(model_features={"EPYC": (*BASE, "monitor", "rdseed")})
    cpu = Cpu(model="EPYC")
    assert cluster_processor.find_start_obstacles(cpu, epyc.replace(of_host_only=("monitor",))) == ("rdseed",)
    assert cluster_processor.find_lacks(cpu, ("monitor",), epyc.replace(of_host_only=("monitor",))) == ()
    # An older node does not tell of its real processor.
    assert cluster_processor.find_start_obstacles(cpu, epyc) == ()
    assert cluster_processor.find_start_obstacles(cpu.replace(required=("rtm",)), epyc) == ("rtm",)
    assert cluster_processor.find_start_obstacles(Cpu(model="Zen9"), epyc) == ("the model Zen9",)
