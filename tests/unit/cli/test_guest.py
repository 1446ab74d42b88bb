"""kvmha guest: what add and remove plan and refuse, and what list shows. tests/sim has their whole runs."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.admission import libvirt_access, room_check
from kvmha.actions.guest_config import change, libvirt_domains
from kvmha.cluster.description import cluster_yaml, render
from kvmha.tools.domain.editor import respell
from kvmha.tools.pacemaker import cib
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import qemu_cmdline
from tests.unit.features.guests.commands import UUID, XML, kept_domain, plan, put, refuses, run, stored, take_out
from tests.unit.fixed_cib import (
    ONLINE,
    UNCLEAN,
)


@pytest.fixture
def cluster(guest_cluster):
    return guest_cluster


def test_a_guest_is_added_with_definition_resource_and_size(cluster):
    put(cluster, "add", "/root/web1.xml", "priority=20", "prefers=n2")
    resource = cluster.configuration.resource("web1")
    assert resource.params == {"domain": "web1", "definition": "cluster", "migration_transport": "tcp"}
    assert (resource.meta["priority"], resource.utilization) == ("20", {"hv_memory": "1024", "cpu": "2"})
    assert [each.node for each in cluster.configuration.locations] == ["n2"]
    kept = stored(cluster)["web1"]
    assert (kept.xml, kept.passwords) == (respell(XML.replace(" passwd='secret1'", "")), {"vnc": "secret1"})
    assert (kept.revision, kept.changed_on) == (1, "n1")


def test_it_is_the_resource_that_cluster_yaml_makes(cluster, checkout):
    text = (checkout / "cluster-templates/three-node/cluster.yaml").read_text()
    text = text[: text.index("guests:")] + "guests:\n  - {name: old1}\n"
    cluster.files["/etc/kvmha/cluster.yaml"] = text.encode()
    wanted = cluster_yaml.parse(text + "  - {name: web1, memory: 1024, vcpu: 2, apart_from: [old1]}\n", "cluster.yaml")
    cluster.root = cib.parse_tree(render.render_cib(cluster_yaml.parse(text, "cluster.yaml")))
    put(cluster, "add", "/root/web1.xml", "apart_from=old1", "--force")
    expected = cib.parse(render.render_cib(wanted))
    made = cluster.configuration
    assert made.resource("web1") == expected.resource("web1")
    assert {each.id: each for each in made.locations} == {each.id: each for each in expected.locations}
    assert {each.id: each for each in made.colocations} == {each.id: each for each in expected.colocations}
    assert {each.id: each for each in made.orders} == {each.id: each for each in expected.orders}


def test_the_same_again_changes_nothing(cluster, capsys):
    cluster.files["/root/web1.xml"] = XML.replace(f"  <uuid>{UUID}</uuid>\n", "").encode()
    put(cluster, "add", "/root/web1.xml")
    for fields, result in (((), "unchanged"), (("priority=5",), "changed")):
        capsys.readouterr()
        put(cluster, "add", "/root/web1.xml", *fields, "--json")
        assert json.loads(capsys.readouterr().out)["result"] == result
    assert (cluster.configuration.resource("web1").meta["priority"], stored(cluster)["web1"].revision) == ("5", 1)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (b"no XML", "not a guest's definition: it is not well-formed XML: syntax error: line 1, column 0 (expected "),
        (XML.encode("utf-16"), "UTF-16 text (save the file as UTF-8)"),
        (XML.replace("<name>", "<!-- \u00fc -->\n<name>").encode("cp1252"), "2: not UTF-8, perhaps an old Windows"),
        (XML.replace("'kvm'", "'xen'").encode(), "type of the domain: xen (expected kvm or qemu)"),
        (XML.replace("web1<", "web/1<").encode(), '<name>: not valid: "web/1" (expected one line without /'),
        (XML.replace("web1<", "vip<").encode(), "the name vip is taken by a resource of ocf:kvmha:FloatingIP"),
        (XML.replace("web1<", "db1<").encode(), "the cluster has the guest db1, but does not keep its definition "),
        (XML.replace("<memory unit='MiB'>1024</memory>", "").encode(), "<memory>: missing"),
    ],
)  # fmt: skip
def test_a_bad_file_changes_nothing(cluster, capsys, text, message):
    cluster.files["/root/web1.xml"] = text
    assert message in refuses(cluster, capsys, "add", "/root/web1.xml")


def test_a_file_with_the_line_ends_of_windows_is_taken(cluster):
    cluster.files["/root/web1.xml"] = b"\xef\xbb\xbf" + XML.replace("\n", "\r\n").encode()
    put(cluster, "add", "/root/web1.xml")
    assert "\r" not in stored(cluster)["web1"].xml


def test_a_taken_uuid_and_another_definition_are_refused(cluster, capsys):
    put(cluster, "add", "/root/web1.xml")
    cluster.files["/root/web2.xml"] = XML.replace("web1<", "web2<").encode()
    assert run(cluster, "add", "/root/web2.xml") == 2
    assert "/root/web2.xml: has the UUID of web1" in capsys.readouterr().err
    cluster.files["/root/web1.xml"] = XML.replace("1024", "2048").encode()
    assert run(cluster, "add", "/root/web1.xml") == 2
    assert "web1: exists already, with a different definition" in capsys.readouterr().err


def test_a_uuid_is_taken_however_it_is_written(cluster, capsys):
    cluster.files["/root/web1.xml"] = XML.replace(UUID, UUID.upper().replace("-", "")).encode()
    put(cluster, "add", "/root/web1.xml")
    cluster.files["/root/web2.xml"] = XML.replace("web1<", "web2<").encode()
    assert run(cluster, "add", "/root/web2.xml") == 2
    assert "/root/web2.xml: has the UUID of web1" in capsys.readouterr().err


def test_a_size_that_differs_from_the_definition_is_refused(cluster, capsys):
    assert run(cluster, "add", "/root/web1.xml", "memory=64") == 2
    assert "web1: memory: 64 MiB, but its definition says 1024 (leave memory out)" in capsys.readouterr().err


@pytest.mark.parametrize("verb", [("add", "/root/web1.xml"), ("remove", "db1")])
def test_nothing_is_changed_without_quorum_or_before_a_fencing(cluster, capsys, verb):
    cluster.set_status({"db1": "n1"}, {"n2": UNCLEAN})
    assert "n2: waiting to be fenced, and a change made now might be lost" in refuses(cluster, capsys, *verb)
    cluster.set_status({"db1": "n1"}, {"n2": UNCLEAN}, is_quorate=False)
    assert "no quorum: n1 does not see n2; nothing was changed" in refuses(cluster, capsys, *verb)


def test_missing_files_and_room_need_override(cluster, capsys, monkeypatch):
    monkeypatch.setattr(room_check, "find_objections", lambda *_args, **_more: ("web1: no room",))
    del cluster.files["/srv/web1.qcow2"]
    assert run(cluster, "add", "/root/web1.xml") == 2
    errors = capsys.readouterr().err
    assert "web1: n1 has no file /srv/web1.qcow2\nweb1: n2 has no file /srv/web1.qcow2\n" in errors
    assert "web1: no room\nnothing was changed (--override continues)" in errors
    put(cluster, "add", "/root/web1.xml", "--override")


def test_a_configuration_that_pacemaker_cannot_send_is_refused(cluster, capsys):
    import random

    noise = "".join(random.Random(1).choices("abcdefghijklmnopqrstuvwxyz0123456789", k=250_000))
    cluster.files["/root/web1.xml"] = XML.replace("<devices>", f"<description>{noise}</description><devices>").encode()
    assert run(cluster, "add", "/root/web1.xml") == 2
    error = capsys.readouterr().err
    assert "and Pacemaker's daemons send at most 128 (set PCMK_ipc_buffer=524288 in /etc/default/pacemaker" in error
    cluster.files["/etc/default/pacemaker"] = b"# PCMK_ipc_buffer=1\nPCMK_ipc_buffer=524288\n"
    put(cluster, "add", "/root/web1.xml")


def test_somebody_else_adds_the_guest_at_the_same_moment(cluster):
    planned = plan(cluster, "add", "/root/web1.xml")
    put(cluster, "add", "/root/web1.xml")
    with pytest.raises(change.ChangedMeanwhile, match="web1: changed on n1 by "):
        planned.apply(cluster.root)


def test_guests_are_listed_and_shown(cluster, capsys):
    put(cluster, "add", "/root/web1.xml")
    cluster.set_status({"db1": "n1", "web1": "n1"})
    capsys.readouterr()
    assert run(cluster, "list") == 0
    lines = [line.split() for line in capsys.readouterr().out.splitlines()]
    assert lines[1:] == [
        ["db1", "running", "on", "n1", "512", "MiB", "-", "/etc/db1.xml"],
        ["web1", "running", "on", "n1", "1024", "MiB", "2", "cluster"],
    ]
    assert run(cluster, "show", "web1", "--xml") == 0
    assert capsys.readouterr().out == respell(XML.replace(" passwd='secret1'", ""))
    assert run(cluster, "show", "web9") == 2
    assert "no such guest: web9 (guests: db1, web1)" in capsys.readouterr().err


def test_nothing_is_left_of_a_removed_guest(cluster):
    before = cib.format_tree(cluster.root)
    put(cluster, "add", "/root/web1.xml", "apart_from=db1")
    take_out(cluster, "web1")
    assert cib.format_tree(cluster.root) == before


def test_damaged_definitions_are_not_written_over(cluster, capsys):
    put(cluster, "add", "/root/web1.xml")
    for pair in cluster.root.xpath("//nvpair[@name='kvmha-guests']"):
        pair.set("value", "damaged")
    cluster.files["/root/web2.xml"] = XML.replace("web1<", "web2<").encode()
    assert run(cluster, "add", "/root/web2.xml") == 2
    assert "the property kvmha-guests is damaged (kvmha guest undo --all" in capsys.readouterr().err


def test_a_domain_that_libvirt_would_start_at_boot_is_refused(cluster, capsys, libvirts):
    libvirts["n2"].keep(kept_domain(live_xml="")).autostarted.add("web1")
    assert run(cluster, "add", "/root/web1.xml") == 2
    libvirts["n2"].keep()
    assert (
        "web1: libvirt on n2 starts it at boot, even if it runs on another node "
        "(run virsh autostart --disable web1 on n2)" in (capsys.readouterr().err)
    )
    cluster.files["/etc/libvirt/qemu/autostart/web1.xml"] = b""
    assert run(cluster, "add", "/root/web1.xml", "--force") == 2
    assert "web1: libvirt on n1 starts it at boot, even if it runs on another node" in capsys.readouterr().err


def test_a_guest_that_runs_on_two_other_nodes_is_refused(cluster, capsys, libvirts):
    libvirts["n2"].keep(kept_domain())
    libvirts["n3"].keep(kept_domain())
    cluster.set_status({"db1": "n1"}, {"n3": ONLINE})
    assert run(cluster, "add", "/root/web1.xml", "--force") == 2
    assert "web1: runs on n2 and on n3 (stop it on all but one node); nothing was changed" in capsys.readouterr().err


def test_a_guest_that_is_moving_to_this_node_does_not_run_twice(cluster, libvirts):
    libvirts["n2"].keep(kept_domain())
    cluster.processes = {700: qemu_cmdline("web1", UUID)}
    cluster.files[f"{STATUS_FOLDER}/web1.xml"] = b"<domstatus state='paused' reason='migration' pid='700'>"
    put(cluster, "add", "/root/web1.xml")


# ------------------------------------------------------------------------------------- domains of this node's libvirt

TPM = "<devices><tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>"


def test_a_definition_whose_resource_was_deleted_is_replaced(cluster, capsys):
    """As after pcs resource delete."""
    put(cluster, "add", "/root/web1.xml")
    resource = cluster.root.find(".//primitive[@id='web1']")
    resource.getparent().remove(resource)
    cluster.files["/root/web1.xml"] = XML.replace("1024", "2048").encode()
    put(cluster, "add", "/root/web1.xml")
    assert ("2048" in stored(cluster)["web1"].xml, stored(cluster)["web1"].revision) == (True, 2)
    assert cluster.configuration.resource("web1").utilization["hv_memory"] == "2048"


def test_a_tpm_that_would_be_lost_keeps_the_definition_in_libvirt(cluster, libvirts):
    domain = kept_domain(XML.replace("<devices>", TPM))
    libvirt = libvirts["n1"].keep(domain)
    assert 'persistent_state="yes"' in plan(cluster, "add", "web1").stored.xml
    reason = libvirt_domains.release_domain(cluster, domain)
    assert "its TPM would lose its state at the next stop (after that stop: virsh undefine --keep-nvram" in reason
    assert libvirt.calls == ["disable_autostart web1"]


def test_a_host_may_have_a_longer_name_than_its_node(cluster, libvirts):
    cluster.processes = {700: qemu_cmdline("web1", UUID)}
    libvirts["n1"].keep(kept_domain())
    cluster.files["/proc/sys/kernel/hostname"] = b"n1.example.org\n"
    # Asked as another node, it would run there and here.
    put(cluster, "add", "web1")
    assert sorted(libvirts.keys()) == ["n1", "n2"]
    assert libvirt_access.node_uri(cluster, {}, "n1") == libvirt_access.LIBVIRT_URI


def test_a_domain_that_cannot_be_taken_over_changes_nothing(cluster, capsys, libvirts):
    cluster.processes = {700: qemu_cmdline("web1", UUID)}
    here = libvirts["n1"].keep(kept_domain(is_saved=True))
    error = "libvirt keeps a saved state of its memory (first resume it with virsh start web1"
    assert error in refuses(cluster, capsys, "add", "web1")
    error = "web9: no such file, and no such domain in libvirt on n1 (domains: web1)"
    assert error in refuses(cluster, capsys, "add", "web9")
    here.domains = libvirts["n2"].keep(kept_domain()).domains
    error = "web1: runs on n1 and on n2 (stop it on all but one node); nothing was changed"
    assert error in refuses(cluster, capsys, "add", "web1", "--force")
    assert here.calls == []
