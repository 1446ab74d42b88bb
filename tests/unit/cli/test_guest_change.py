"""kvmha guest set, edit, take, log and undo: what they plan and refuse. tests/sim has their whole runs."""

from __future__ import annotations

import json

import pytest

from kvmha.store import decision_journal, decision_reader
from kvmha.tools.domain import disk_sources
from kvmha.tools.pacemaker import cib, crm_simulate
from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions
from tests.unit.features.guests.commands import UUID, XML, files_of, kept_domain, put, refuses, run, stored
from tests.unit.fixed_cib import (
    format_transition,
)


def keep(cluster):
    """Make the CIB one of the old configurations on the node."""
    number = len([path for path in cluster.files if path.endswith(".raw")])
    cluster.root.set("epoch", str(number + 1))
    cluster.files[f"/var/lib/pacemaker/cib/cib-{number}.raw"] = cib.format_tree(cluster.root).encode()


def change(cluster, *argv):
    put(cluster, *argv)
    keep(cluster)


@pytest.fixture
def added(guest_cluster, capsys):
    """The CIB has the guest web1, which runs on n1."""
    change(guest_cluster, "add", "/root/web1.xml")
    guest_cluster.set_status({"db1": "n1", "web1": "n1"})
    capsys.readouterr()
    guest_cluster.clock += 60
    return guest_cluster


def text(cluster):
    return stored(cluster)["web1"].xml


def test_sizes_change_with_utilization_and_timeouts(added, capsys):
    before = added.configuration.resource("web1")
    change(added, "set", "web1", "memory=65536", "vcpu=4", "priority=7")
    now = added.configuration.resource("web1")
    assert (now.utilization, now.meta["priority"]) == ({"hv_memory": "65536", "cpu": "4"}, "7")
    assert now.params == before.params
    stop, old = ({op.name: op.timeout for op in each.operations}["migrate_to"] for each in (now, before))
    assert int(stop[:-1]) > int(old[:-1])
    assert '<memory unit="MiB">65536</memory>' in text(added)
    assert stored(added)["web1"].passwords == {"vnc": "secret1"}
    capsys.readouterr()
    assert run(added, "set", "web1", "memory=65536", "--json") == 0
    assert json.loads(capsys.readouterr().out)["result"] == "unchanged"


@pytest.mark.parametrize(("action", "code"), [("restart", 2), ("move", 2), ("migrate", 0)])
def test_a_size_that_would_interrupt_the_running_guest_needs_override(added, capsys, monkeypatch, action, code):
    step = f'<rsc_action action="{action}" resource="web1" node="n1" reason="no room"/>'

    def simulate(_host, text, **_more):
        actions = step if 'value="65536"' in text else ""
        return crm_simulate.parse(format_transition(actions))

    monkeypatch.setattr(crm_simulate, "simulate", simulate)
    assert run(added, "set", "web1", "memory=65536", "--dry-run") == code
    assert (f"web1: the cluster would {action} it (no room)" in capsys.readouterr().err) == (code == 2)
    assert run(added, "set", "web1", "memory=65536", "--force", "--dry-run") == 0


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["web1"], "web1: nothing to set (expected memory=4G"),
        (["web1", "memory=much"], 'web1: memory: not valid: "much" (expected a size such as 4G, or MiB)'),
        (["web1", "memory=200000"], "web1: needs 200000 MiB of memory, and n1 has 131072"),
        (["web1", "priority=high"], 'web1: priority: not valid: "high" (expected a number from 0 to 1000000)'),
        (["db1", "memory=1"], "db1: the cluster does not keep its definition (kvmha guest add db1 takes it over)"),
        (["web1", "--", "--define", "--disk", "x"], "--define: cannot be used here"),
    ],
)
def test_what_cannot_be_set_changes_nothing(added, capsys, arguments, message):
    assert message in refuses(added, capsys, "set", *arguments)


@pytest.fixture
def editor(added, monkeypatch):
    """Return a function that edits the definition with an editor that replaces a text."""
    monkeypatch.setenv("EDITOR", "ed -s")
    monkeypatch.delenv("VISUAL", raising=False)

    def edit(old, new, code=0, meanwhile=lambda: None):
        def run_interactive(*argv, env=None):
            assert argv == ("ed", "-s", "/var/lib/kvmha/guests/web1.mine.xml")
            assert added.permissions[argv[-1]] == 0o600
            added.files[argv[-1]] = added.files[argv[-1]].replace(old.encode(), new.encode())
            meanwhile()
            return code

        monkeypatch.setattr(added, "run_interactive", run_interactive)
        return run(added, "edit", "web1")

    return edit


def test_the_editors_command_is_split_as_by_a_shell(added, capsys, monkeypatch):
    opened = []
    monkeypatch.setattr(added, "run_interactive", lambda *argv, env=None: opened.append(argv[:-1]) or 0)
    monkeypatch.setenv("VISUAL", "'/opt/my editor/run' --wait")
    assert (run(added, "edit", "web1"), capsys.readouterr().out) == (0, "web1: unchanged\n")
    monkeypatch.setenv("VISUAL", "sed -i 's,a")
    assert run(added, "edit", "web1") == 2
    assert "sed -i 's,a: not a command: No closing quotation (set EDITOR" in capsys.readouterr().err
    assert opened == [("/opt/my editor/run", "--wait")]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("</domain>", "", "not a guest's definition: it is not well-formed XML"),
        ("web1<", "web2<", "web1: <name>: cannot be changed to web2 (keep web1; to rename the guest, run"),
        ("3f1f9a52", "3f1f9a53", "web1: <uuid>: cannot be changed to 3f1f9a53-0c1b-4b6f-9d3e-5f7c2f6b1a01 (expected"),
    ],
)
def test_a_text_that_cannot_be_stored_is_kept_in_a_file(added, editor, capsys, old, new, message):
    assert editor(old, new) == 2
    error = capsys.readouterr().err
    assert message in error
    assert "your text is in /var/lib/kvmha/guests/web1.mine.xml" in error
    assert "/var/lib/kvmha/guests/web1.mine.xml" in added.files


def test_a_password_that_a_file_lacks_is_told(added, capsys):
    """guest show --xml leaves passwords out."""
    added.files["/root/shown.xml"] = text(added).replace("1024", "2048").encode()
    assert run(added, "edit", "web1", "/root/shown.xml") == 2
    assert "its vnc screen listens without a password" in capsys.readouterr().err
    change(added, "edit", "web1", "/root/shown.xml", "--override")
    assert (
        "web1: its vnc console has no password from the next start on (passwd= in <graphics> sets one)\n"
        in capsys.readouterr().out
    )


def test_a_kept_text_is_not_written_over(added, editor, monkeypatch):
    assert editor("</domain>", "my work") == 2
    opened = []
    monkeypatch.setattr(added, "run_interactive", lambda *argv, env=None: opened.append(argv[-1]) or 0)
    assert run(added, "edit", "web1") == 0
    assert opened == ["/var/lib/kvmha/guests/web1.mine2.xml"]
    assert b"my work" in added.files["/var/lib/kvmha/guests/web1.mine.xml"]
    assert opened[0] not in added.files


def test_the_second_of_two_edits_is_refused(added, editor, capsys):
    def other_edit():
        added.files["/root/other.xml"] = XML.replace("1024", "512").encode()
        change(added, "edit", "web1", "/root/other.xml")

    assert editor("1024", "2048", meanwhile=other_edit) == 2
    assert "web1: changed on n1 by" in capsys.readouterr().err
    assert b"2048" in added.files["/var/lib/kvmha/guests/web1.mine.xml"]


def test_a_dry_run_names_what_virsh_changed(added, capsys, libvirts):
    domains = libvirts["n1"].keep(kept_domain(XML.replace("1024", "2048")))
    assert run(added, "take", "web1", "--dry-run") == 0
    difference = "    memory: 1024 MiB -> 2048 MiB\n"
    assert capsys.readouterr().out == f"{difference}web1: would be changed\ndry run: nothing was changed\n"
    assert domains.calls == []


def test_earlier_definitions_are_listed_and_taken_back(added, capsys):
    change(added, "set", "web1", "memory=2048")
    capsys.readouterr()
    assert run(added, "log", "web1") == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.split(":")[0] for line in lines if not line.startswith(" ")] == ["revision 2", "revision 1"]
    assert '    +  <memory unit="MiB">2048</memory>' in lines
    added.clock += 60
    change(added, "undo", "web1")
    assert ("1024" in text(added), stored(added)["web1"].revision) == (True, 3)
    assert run(added, "undo", "web1", "--revision", "9") == 2
    assert "web1: no revision 9 on any node" in capsys.readouterr().err
    assert run(added, "undo", "web1", "--revision", "1") == 2
    assert "web1: revision 1 is the same as its current definition" in capsys.readouterr().err


def test_undo_goes_back_by_the_order_of_changes_whatever_the_clocks_say(added, monkeypatch):
    with monkeypatch.context() as other_node:
        other_node.setattr(added, "wall_clock", lambda: 1000.0)
        change(added, "set", "web1", "memory=2048")
    change(added, "set", "web1", "memory=4096")
    change(added, "undo", "web1")
    assert "2048" in text(added)


def test_a_node_that_was_off_during_a_change_goes_back_to_it(added, capsys, libvirts):
    """Otherwise undo would skip a definition, and log not show it."""
    for memory in (2048, 4096):
        change(added, "set", "web1", f"memory={memory}")
    own = [path for path in added.files if path.endswith(".raw")]
    libvirts["n2"].own_files = {path: added.files.pop(path) for path in own[1:]}
    capsys.readouterr()
    assert run(added, "log", "web1", "--json") == 0
    assert [each["revision"] for each in json.loads(capsys.readouterr().out)["revisions"]] == [3, 2, 1]
    change(added, "undo", "web1")
    assert "2048" in text(added)


def test_a_node_whose_earlier_definitions_are_not_known_is_named(added, capsys, libvirts):
    libvirts["n2"].is_silent = True
    assert run(added, "log", "web1") == 0
    answer = capsys.readouterr()
    assert answer.out.startswith("revision 1: ")
    assert (
        answer.err
        == "n2: cannot read earlier definitions from this node, so some may be missing: libvirt is not reachable\n"
    )


@pytest.fixture
def snapshot(added):
    """The guest has 2048 MiB, and writes to a new image, which its agent has found."""
    change(added, "set", "web1", "memory=2048")
    kept = stored(added)["web1"]
    running = XML.replace("web1.qcow2'", "web1.snapshot' index='2'")
    moved = kept.replace(
        xml=disk_sources.move_disks(kept.xml, running, ["vda"]), revision=3, changed_at=added.wall_clock(),
        changed_by="VirtualDomain monitor",
    )  # fmt: skip
    cib_definitions.write(added.root, {"web1": moved})
    keep(added)
    added.files["/srv/web1.snapshot"] = b"QFI"
    return added


def test_undo_leaves_disks_where_the_agent_found_them(snapshot):
    """The earlier image lacks what the guest has written since."""
    change(snapshot, "undo", "web1")
    assert ("1024" in text(snapshot), "/srv/web1.snapshot" in text(snapshot)) == (True, True)
    snapshot.files["/root/other.xml"] = text(snapshot).replace("web1.snapshot", "typo").encode()
    change(snapshot, "edit", "web1", "/root/other.xml", "--force")
    change(snapshot, "undo", "web1")
    assert "/srv/web1.snapshot" in text(snapshot)


def test_a_definition_from_before_a_snapshot_needs_override(snapshot, capsys):
    snapshot.files["/root/web1.xml"] = XML.replace("1024", "4096").encode()
    assert run(snapshot, "edit", "web1", "/root/web1.xml") == 2
    error = "web1: vda: /srv/web1.qcow2 is out of date: it lacks what the guest has written to /srv/web1.snapshot"
    assert error in capsys.readouterr().err
    change(snapshot, "edit", "web1", "/root/web1.xml", "--force")


def test_definitions_that_can_be_read_are_not_taken_back(added, capsys):
    assert "the guests' definitions are not damaged" in refuses(added, capsys, "undo", "--all")


def test_an_editor_that_fails_changes_nothing(added, editor, capsys):
    assert editor("1024", "2048", code=1) == 2
    assert "ed -s: exited with 1 (nothing was changed; your text is in" in capsys.readouterr().err


def test_the_text_is_kept_if_the_cluster_fails(added, editor, capsys):
    added.answers["crm_diff"] = lambda _argv: (1, "a patch", "")
    added.commands["cibadmin", "--patch", "--xml-pipe"] = (1, "", "")
    assert editor("1024", "2048") == 1
    assert "your text is in" in capsys.readouterr().err


def test_what_a_guest_runs_with_is_taken_only_if_it_differs(added, capsys, libvirts):
    domains = libvirts["n1"].keep(
        kept_domain(XML.replace("<vcpu>2</vcpu>", "<vcpu placement='static'>2</vcpu>"), is_persistent=False)
    )
    assert (run(added, "take", "web1"), capsys.readouterr().out) == (0, "web1: unchanged\n")
    card = "<interface type='bridge'><source bridge='br0'/><mac address='52:54:00:00:00:01'/></interface>"
    domains.domains["web1"] = kept_domain(XML.replace("<disk", f"{card}<disk", 1), is_persistent=False)
    change(added, "take", "web1")
    assert "52:54:00:00:00:01" in text(added)


CHANGES = [
    (("add", "/root/web2.xml"), "web2: would be added"),
    (("add", "web2"), "web2: libvirt on n1 would drop its own definition"),
    (("set", "web1", "memory=4096", "priority=3"), "    memory: 2048 MiB -> 4096 MiB\n    priority: 3\n"),
    (("edit", "web1", "/root/web1.xml"), "web1: would be changed"),
    (("take", "web1", "--override"), "web1: would be changed"),
    (("undo", "web1"), "    memory: 2048 MiB -> 1024 MiB"),
    (("remove", "web1"), "web1: would be stopped and removed; its definition would be in /var/lib/kvmha/guests/"),
]


@pytest.mark.parametrize(("words", "line"), CHANGES, ids=[" ".join(words[:2]) for words, _ in CHANGES])
def test_a_dry_run_changes_and_records_nothing(added, capsys, libvirts, words, line):
    change(added, "set", "web1", "memory=2048")
    other = XML.replace("web1", "web2").replace("3f1f9a52", "4f1f9a52")
    added.files |= {"/root/web2.xml": other.encode(), "/srv/web2.qcow2": b"QFI"}
    web2 = kept_domain(other, name="web2")
    web2 = web2.replace(identity=web2.identity.replace(uuid=UUID.replace("3f1f9a52", "4f1f9a52")))
    domains = libvirts["n1"].keep(kept_domain(XML.replace("1024", "512")), web2)
    before = files_of(added), list(decision_reader.read_entries(added))
    capsys.readouterr()
    assert run(added, *words, "--dry-run") == 0
    output = capsys.readouterr().out
    assert line in output
    assert output.endswith("dry run: nothing was changed\n")
    assert ((files_of(added), list(decision_reader.read_entries(added))), domains.calls) == (before, [])


def test_a_dry_run_is_refused_as_the_real_run_and_logs_no_override(added, capsys, monkeypatch):
    logged = []
    monkeypatch.setattr(decision_journal, "log_warning", logged.append)
    assert run(added, "set", "web1", "memory=200000", "--dry-run") == 2
    assert run(added, "set", "web1", "memory=200000", "--dry-run", "--override") == 0
    assert "would be overridden: web1: needs 200000 MiB of memory" in capsys.readouterr().out
    assert logged == []


def test_a_dry_run_opens_no_editor(added, capsys):
    before = files_of(added)
    assert run(added, "edit", "web1", "--dry-run") == 2
    assert "--dry-run: needs FILE" in capsys.readouterr().err
    assert files_of(added) == before


def test_a_dry_run_takes_no_definitions_back(added, capsys):
    cib_definitions.write(added.root, {})
    before = files_of(added)
    assert run(added, "undo", "--all", "--dry-run") == 0
    assert capsys.readouterr().out == "would be taken back: web1\ndry run: nothing was changed\n"
    assert files_of(added) == before
