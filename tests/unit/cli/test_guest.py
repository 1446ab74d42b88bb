"""kvmha guest: what an administrator types, and what the cluster has afterwards."""

from __future__ import annotations

import contextlib
import json
import signal

import pytest

from kvmha.admission import libvirt_access, room_check
from kvmha.description import cluster_yaml, render, stored_description
from kvmha.host import CommandError
from kvmha.tools.pacemaker import cib, crm_resource
from kvmha.tools.pacemaker.cib import guest_definitions
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import qemu_cmdline
from tests.unit.guests.cluster_in_memory import UUID, XML, kept_domain, run, stored


@pytest.fixture
def cluster(guest_cluster):
    return guest_cluster


def test_a_guest_is_added_with_definition_resource_and_size_in_one_change(cluster, capsys):
    assert run(cluster, "add", "/root/web1.xml", "priority=20", "prefers=n2") == 0
    assert capsys.readouterr().out.splitlines()[-1] == "web1: running on n1"
    assert [argv for argv in cluster.ran if "--patch" in argv] == [("cibadmin", "--patch", "--xml-pipe")]
    resource = cluster.configuration.resource("web1")
    assert resource.params == {"domain": "web1", "definition": "cluster", "migration_transport": "tcp"}
    assert (resource.meta["priority"], resource.utilization) == ("20", {"hv_memory": "1024", "cpu": "2"})
    assert [each.node for each in cluster.configuration.locations] == ["n2"]
    kept = stored(cluster)["web1"]
    assert (kept.xml, kept.passwords) == (XML.replace(" passwd='secret1'", ""), {"vnc": "secret1"})
    assert (kept.revision, kept.changed_on) == (1, "n1")


def test_it_is_the_resource_that_cluster_yaml_makes(cluster, checkout):
    text = (checkout / "cluster-templates/three-node/cluster.yaml").read_text()
    text = text[: text.index("guests:")] + "guests:\n  - {name: old1}\n"
    cluster.files["/etc/kvmha/cluster.yaml"] = text.encode()
    wanted = cluster_yaml.parse(text + "  - {name: web1, memory: 1024, vcpu: 2, apart_from: [old1]}\n", "cluster.yaml")
    cluster.root = cib.parse_tree(render.render_cib(cluster_yaml.parse(text, "cluster.yaml")))
    assert run(cluster, "add", "/root/web1.xml", "apart_from=old1", "--force") == 0
    expected, made = cib.parse(render.render_cib(wanted)), cluster.configuration
    assert made.resource("web1") == expected.resource("web1")
    assert {each.id: each for each in made.locations} == {each.id: each for each in expected.locations}
    assert {each.id: each for each in made.colocations} == {each.id: each for each in expected.colocations}
    assert {each.id: each for each in made.orders} == {each.id: each for each in expected.orders}


def test_the_description_that_the_cluster_keeps_gets_and_loses_the_guest(cluster, checkout, capsys):
    text = (checkout / "cluster-templates/two-node/cluster.yaml").read_text()
    text = f"cluster: demo\n{text[text.index('nodes:') : text.index('guests:')]}guests: []\n"
    stored_description.write(cluster.root, text)
    for _ in range(2):
        assert run(cluster, "add", "/root/web1.xml", "recovery_limit=45", "--force") == 0
        (guest,) = stored_description.read(cluster.configuration).guests
        assert (guest.name, guest.recovery_limit, guest.memory) == ("web1", 45, None)
    assert "for guests in your cluster.yaml: {name: web1, recovery_limit: 45}\n" in capsys.readouterr().out
    assert run(cluster, "remove", "web1") == 0
    assert stored_description.read(cluster.configuration).guests == ()


def test_the_same_again_changes_nothing(cluster, capsys):
    cluster.files["/root/web1.xml"] = XML.replace(f"  <uuid>{UUID}</uuid>\n", "").encode()
    assert run(cluster, "add", "/root/web1.xml") == 0
    before = cib.format_tree(cluster.root)
    capsys.readouterr()
    assert run(cluster, "add", "/root/web1.xml", "--json") == 0
    assert json.loads(capsys.readouterr().out)["result"] == "unchanged"
    assert cib.format_tree(cluster.root) == before
    assert run(cluster, "add", "/root/web1.xml", "priority=5", "--json") == 0
    assert json.loads(capsys.readouterr().out)["result"] == "changed"
    assert (cluster.configuration.resource("web1").meta["priority"], stored(cluster)["web1"].revision) == ("5", 1)


def test_a_guest_that_does_not_start_is_told(cluster, capsys):
    cluster.failing["web1"] = "no such disk"
    assert run(cluster, "add", "/root/web1.xml") == 1
    assert capsys.readouterr().err.startswith("kvmha: web1: not running: ")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (b"no XML", "not a guest's definition: it is not well-formed XML: syntax error: line 1, column 0 (expected "),
        (XML.encode("utf-16"), "UTF-16 text (save the file as UTF-8)"),
        (XML.replace("<name>", "<!-- \u00fc -->\n<name>").encode("cp1252"), "2: not UTF-8, as an old Windows encoding"),
        (XML.replace("'kvm'", "'xen'").encode(), "type of the domain: xen (expected kvm or qemu)"),
        (XML.replace("web1<", "web/1<").encode(), '<name>: not valid: "web/1" (expected one line without /'),
        (XML.replace("web1<", "vip<").encode(), "the name vip is taken by a resource of ocf:kvmha:FloatingIP"),
        (XML.replace("web1<", "db1<").encode(), "the cluster has the guest db1, with a definition elsewhere"),
        (XML.replace("<memory unit='MiB'>1024</memory>", "").encode(), "<memory>: missing"),
    ],
)  # fmt: skip
def test_a_bad_file_changes_nothing(cluster, capsys, text, message):
    cluster.files["/root/web1.xml"] = text
    before = cib.format_tree(cluster.root)
    assert run(cluster, "add", "/root/web1.xml") == 2
    assert message in capsys.readouterr().err
    assert cib.format_tree(cluster.root) == before


def test_a_file_with_the_line_ends_of_windows_is_taken(cluster):
    cluster.files["/root/web1.xml"] = b"\xef\xbb\xbf" + XML.replace("\n", "\r\n").encode()
    assert run(cluster, "add", "/root/web1.xml") == 0
    assert "\r" not in stored(cluster)["web1"].xml


def test_a_taken_uuid_and_another_definition_are_refused(cluster, capsys):
    assert run(cluster, "add", "/root/web1.xml") == 0
    cluster.files["/root/web2.xml"] = XML.replace("web1<", "web2<").encode()
    assert run(cluster, "add", "/root/web2.xml") == 2
    assert "/root/web2.xml: has the UUID of web1" in capsys.readouterr().err
    cluster.files["/root/web1.xml"] = XML.replace("1024", "2048").encode()
    assert run(cluster, "add", "/root/web1.xml") == 2
    assert "web1: is there already, with another definition" in capsys.readouterr().err
    assert "1024" in stored(cluster)["web1"].xml


def test_a_uuid_is_taken_however_it_is_written(cluster, capsys):
    cluster.files["/root/web1.xml"] = XML.replace(UUID, UUID.upper().replace("-", "")).encode()
    assert run(cluster, "add", "/root/web1.xml") == 0
    cluster.files["/root/web2.xml"] = XML.replace("web1<", "web2<").encode()
    assert run(cluster, "add", "/root/web2.xml") == 2
    assert "/root/web2.xml: has the UUID of web1" in capsys.readouterr().err


def test_a_size_that_differs_from_the_definition_is_refused(cluster, capsys):
    assert run(cluster, "add", "/root/web1.xml", "memory=64") == 2
    assert "web1: memory: 64 MiB, and its definition says 1024 (leave memory out)" in capsys.readouterr().err


def test_nothing_is_changed_without_quorum_or_before_a_fencing(cluster, capsys):
    cluster.states["n2"] = (False, True)
    for verb in (("add", "/root/web1.xml"), ("remove", "db1")):
        assert run(cluster, *verb) == 2
        assert "n2: waiting to be fenced, and a change made now might be lost" in capsys.readouterr().err
        cluster.is_quorate = False
        assert run(cluster, *verb) == 2
        assert "no quorum: n1 does not see n2; nothing was changed" in capsys.readouterr().err
        cluster.is_quorate = True
    assert cluster.configuration.resource("db1") is not None


def test_missing_files_and_room_need_override(cluster, capsys, monkeypatch):
    monkeypatch.setattr(room_check, "find_objections", lambda *_args, **_more: ("web1: no room",))
    del cluster.files["/srv/web1.qcow2"]
    assert run(cluster, "add", "/root/web1.xml") == 2
    errors = capsys.readouterr().err
    assert "web1: n1 has no file /srv/web1.qcow2\nweb1: n2 has no file /srv/web1.qcow2\n" in errors
    assert "web1: no room\nnothing was changed (--override continues)" in errors
    assert run(cluster, "add", "/root/web1.xml", "--override") == 0


def test_an_older_node_is_upgraded_first(cluster, capsys, libvirts):
    libvirts["n2"].is_outdated = True
    assert run(cluster, "add", "/root/web1.xml", "--force") == 2
    assert "(upgrade kvmha on every node first); nothing was changed" in capsys.readouterr().err
    assert stored(cluster) == {}


def test_a_configuration_that_pacemaker_cannot_send_is_refused(cluster, capsys):
    import random

    noise = "".join(random.Random(1).choices("abcdefghijklmnopqrstuvwxyz0123456789", k=250_000))
    cluster.files["/root/web1.xml"] = XML.replace("<devices>", f"<description>{noise}</description><devices>").encode()
    assert run(cluster, "add", "/root/web1.xml") == 2
    error = capsys.readouterr().err
    assert "and Pacemaker's daemons send at most 128 (set PCMK_ipc_buffer=524288 in /etc/default/pacemaker" in error
    cluster.files["/etc/default/pacemaker"] = b"# PCMK_ipc_buffer=1\nPCMK_ipc_buffer=524288\n"
    assert run(cluster, "add", "/root/web1.xml") == 0


def test_somebody_else_adds_the_guest_at_the_same_moment(cluster, capsys, monkeypatch):
    def race(*_args, **_more):
        with monkeypatch.context() as quiet:
            quiet.setattr(room_check, "find_objections", lambda *_args, **_more: ())
            assert run(cluster, "add", "/root/web1.xml") == 0
        return ()

    monkeypatch.setattr(room_check, "find_objections", race)
    assert run(cluster, "add", "/root/web1.xml") == 2
    assert "web1: changed on n1 by " in capsys.readouterr().err


def test_guests_are_listed_and_shown(cluster, capsys):
    run(cluster, "add", "/root/web1.xml")
    capsys.readouterr()
    assert run(cluster, "list") == 0
    lines = [line.split() for line in capsys.readouterr().out.splitlines()]
    assert lines[1:] == [
        ["db1", "running", "on", "n1", "512", "MiB", "-", "/etc/db1.xml"],
        ["web1", "running", "on", "n1", "1024", "MiB", "2", "cluster"],
    ]
    assert run(cluster, "show", "web1", "--xml") == 0
    assert capsys.readouterr().out == XML.replace(" passwd='secret1'", "")
    assert run(cluster, "show", "web9") == 2
    assert "no such guest: web9 (guests: db1, web1)" in capsys.readouterr().err


def test_a_guest_is_removed_and_its_definition_kept_in_a_file(cluster, capsys):
    before = cib.format_tree(cluster.root)
    run(cluster, "add", "/root/web1.xml", "apart_from=db1")
    capsys.readouterr()
    assert run(cluster, "remove", "web1") == 0
    assert "web1: removed; its definition is in /var/lib/kvmha/guests/web1.xml" in capsys.readouterr().out
    assert cluster.permissions["/var/lib/kvmha/guests/web1.xml"] == 0o600
    assert b"passwd='secret1'" in cluster.files["/var/lib/kvmha/guests/web1.xml"]
    strip = {"epoch", "num_updates"}
    now, first = (cib.parse_tree(text) for text in (cib.format_tree(cluster.root), before))
    for root in (now, first):
        for name in strip:
            root.attrib.pop(name)
    assert cib.format_tree(now) == cib.format_tree(first)


def test_the_file_of_a_removed_guest_has_the_disk_that_its_stop_took_over(cluster):
    run(cluster, "add", "/root/web1.xml")

    def stop():
        kept = stored(cluster)
        if kept and cluster.configuration.resource("web1").meta.get("target-role") == "Stopped":
            moved = kept["web1"].replace(xml=kept["web1"].xml.replace("web1.qcow2", "web1.snapshot"))
            guest_definitions.write(cluster.root, {"web1": moved})

    cluster.on_patch = stop
    assert run(cluster, "remove", "web1") == 0
    assert b"/srv/web1.snapshot" in cluster.files["/var/lib/kvmha/guests/web1.xml"]


def test_the_file_of_a_guest_is_its_definition_whatever_an_interrupted_run_left(cluster, capsys):
    assert run(cluster, "add", "/root/web1.xml") == 0
    guest_definitions.write(cluster.root, {"db1": stored(cluster)["web1"]})
    assert run(cluster, "remove", "db1") == 0
    assert "db1: removed; its definition is in /etc/db1.xml" in capsys.readouterr().out
    assert (stored(cluster), "/var/lib/kvmha/guests/db1.xml" in cluster.files) == ({}, False)


@pytest.mark.parametrize("interruption", [KeyboardInterrupt(), CommandError(("crm_resource",), "did not end")])
def test_a_guest_whose_removal_is_interrupted_is_not_left_stopped(cluster, monkeypatch, interruption):
    run(cluster, "add", "/root/web1.xml")

    def interrupt(*_args, **_more):
        raise interruption

    monkeypatch.setattr(crm_resource, "wait_idle", interrupt)
    with contextlib.suppress(KeyboardInterrupt):
        assert run(cluster, "remove", "web1") != 0
    assert "target-role" not in cluster.configuration.resource("web1").meta


def test_the_end_of_the_terminal_interrupts_a_removal_too(cluster, monkeypatch):
    run(cluster, "add", "/root/web1.xml")
    handlers = []
    monkeypatch.setattr(crm_resource, "wait_idle", lambda *_a, **_m: handlers.append(signal.getsignal(signal.SIGHUP)))
    assert run(cluster, "remove", "web1") == 0
    with pytest.raises(KeyboardInterrupt):
        handlers[0](signal.SIGHUP, None)


def test_damaged_definitions_are_not_written_over(cluster, capsys):
    run(cluster, "add", "/root/web1.xml")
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
        "web1: libvirt on n2 starts it at boot, wherever the cluster has it (virsh autostart --disable web1 there)"
        in (capsys.readouterr().err)
    )
    cluster.files["/etc/libvirt/qemu/autostart/web1.xml"] = b""
    assert run(cluster, "add", "/root/web1.xml", "--force") == 2
    assert "web1: libvirt on n1 starts it at boot, wherever the cluster has it" in capsys.readouterr().err
    assert stored(cluster) == {}


def test_a_guest_that_runs_on_two_other_nodes_is_refused(cluster, capsys, libvirts):
    libvirts["n2"].keep(kept_domain())
    libvirts["n3"].keep(kept_domain())
    cluster.states["n3"] = (True, False)
    assert run(cluster, "add", "/root/web1.xml", "--force") == 2
    assert "web1: runs on n2 and on n3 (stop one of them); nothing was changed" in capsys.readouterr().err
    assert stored(cluster) == {}


def test_a_guest_that_is_moving_to_this_node_does_not_run_twice(cluster, libvirts):
    libvirts["n2"].keep(kept_domain())
    cluster.processes = {700: qemu_cmdline("web1", UUID)}
    cluster.files[f"{STATUS_FOLDER}/web1.xml"] = b"<domstatus state='paused' reason='migration' pid='700'>"
    assert run(cluster, "add", "/root/web1.xml") == 0


# ------------------------------------------------------------------------------------- domains of this node's libvirt

TPM = "<devices><tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>"


@pytest.fixture
def take(cluster, libvirts):
    """Return a function that has a domain run on this node, and adds it."""
    cluster.processes = {700: ("/usr/bin/qemu-system-x86_64", "-name", "guest=web1", "-uuid", UUID)}

    def act(domain, *arguments):
        domains = libvirts["n1"].keep(domain)
        return run(cluster, "add", "web1", *arguments), domains.calls

    return act


def test_a_running_domain_is_taken_over_and_libvirt_forgets_it(cluster, take, capsys):
    assert take(kept_domain()) == (0, ["disable_autostart web1", "undefine web1"])
    assert capsys.readouterr().out.endswith("web1: running on n1\n")
    assert stored(cluster)["web1"].passwords == {"vnc": "secret1"}
    assert cluster.configuration.resource("web1").params["definition"] == "cluster"


def test_the_same_again_gives_up_what_an_interrupted_run_left(cluster, take, capsys):
    assert take(kept_domain())[0] == 0
    capsys.readouterr()
    assert take(kept_domain()) == (0, ["disable_autostart web1", "undefine web1"])
    assert capsys.readouterr().out == "web1: unchanged, running on n1\n"
    assert take(kept_domain(is_persistent=False)) == (0, [])
    assert take(kept_domain(XML.replace("1024", "2048"))) == (0, [])
    assert "1024" in stored(cluster)["web1"].xml


def test_a_guest_without_its_definition_gets_one_again(cluster, take):
    assert run(cluster, "add", "/root/web1.xml") == 0
    guest_definitions.write(cluster.root, {})
    assert take(kept_domain(is_persistent=False))[0] == 0
    assert "1024" in stored(cluster)["web1"].xml
    guest_definitions.write(cluster.root, {})
    assert run(cluster, "add", "/root/web1.xml") == 0
    assert "1024" in stored(cluster)["web1"].xml


def test_a_definition_whose_resource_was_deleted_is_replaced(cluster, capsys):
    """As after pcs resource delete."""
    assert run(cluster, "add", "/root/web1.xml") == 0
    resource = cluster.root.find(".//primitive[@id='web1']")
    resource.getparent().remove(resource)
    cluster.files["/root/web1.xml"] = XML.replace("1024", "2048").encode()
    assert run(cluster, "add", "/root/web1.xml") == 0
    assert ("2048" in stored(cluster)["web1"].xml, stored(cluster)["web1"].revision) == (True, 2)
    assert cluster.configuration.resource("web1").utilization["hv_memory"] == "2048"


def test_a_transient_domain_has_nothing_to_forget(take):
    assert take(kept_domain(is_persistent=False)) == (0, [])


def test_a_tpm_that_would_be_lost_keeps_the_definition_in_libvirt(cluster, take, capsys):
    assert take(kept_domain(XML.replace("<devices>", TPM))) == (0, ["disable_autostart web1"])
    error = capsys.readouterr().err
    assert "its TPM would lose its state at the next stop (after that stop: virsh undefine --keep-nvram" in error
    assert "persistent_state='yes'" in stored(cluster)["web1"].xml


def test_a_host_may_have_a_longer_name_than_its_node(cluster, take, libvirts):
    cluster.files["/proc/sys/kernel/hostname"] = b"n1.example.org\n"
    # Asked as another node, it would run there and here.
    assert take(kept_domain())[0] == 0
    assert sorted(libvirts.keys()) == ["n1", "n2"]
    assert libvirt_access.node_uri(cluster, {}, "n1") == libvirt_access.LIBVIRT_URI


def test_a_restart_is_told(cluster, take, capsys):
    def restart():
        cluster.processes = {701: cluster.processes.popitem()[1]}

    cluster.on_patch = restart
    assert take(kept_domain())[0] == 1
    assert "web1: has another QEMU process now: it was restarted" in capsys.readouterr().err


def test_a_domain_that_cannot_be_taken_over_changes_nothing(cluster, take, capsys, libvirts):
    before = cib.format_tree(cluster.root)
    assert take(kept_domain(is_saved=True)) == (2, [])
    assert "libvirt keeps a saved state of its memory (virsh start web1 continues from it" in capsys.readouterr().err
    assert run(cluster, "add", "web9") == 2
    assert "web9: no such file, and no such domain in libvirt on n1 (domains: web1)" in capsys.readouterr().err
    libvirts["n2"].keep(kept_domain())
    assert take(kept_domain(), "--force") == (2, [])
    assert "web1: runs on n1 and on n2 (stop one of them); nothing was changed" in capsys.readouterr().err
    assert cib.format_tree(cluster.root) == before
