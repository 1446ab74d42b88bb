"""After a killed move, only kvmha's own constraints are removed."""

from __future__ import annotations

import pytest

from kvmha.tools.pacemaker import cib, crm_mon
from kvmha.tools.pacemaker.cib import holds, move_constraint
from kvmha.tools.pacemaker.orphaned_moves import remove_orphaned_moves
from tests.fakes import FakeHost

BAN = '<rsc_location id="cli-ban-web1-on-n3" rsc="web1" role="Started" node="n3" score="-INFINITY"/>'
CIB = f"""\
<cib validate-with="pacemaker-3.9" epoch="5" num_updates="0" admin_epoch="0"><configuration><crm_config/><nodes/>
<resources><primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain"><operations>
<op id="o" name="migrate_to" interval="0s" timeout="120s"/></operations></primitive>
<primitive id="web2" class="ocf" provider="kvmha" type="VirtualDomain"/></resources>
<constraints>{BAN}</constraints></configuration><status/></cib>"""
STATUS = """<crm_mon><summary><current_dc present="true" with_quorum="true"/></summary>
<nodes><node name="n1" online="true"/><node name="n2" online="true"/></nodes>
<resources><resource id="web1" active="true" managed="true"><node name="n1"/></resource></resources></crm_mon>"""


def with_move(guest, **settings):
    """Return the CIB with what a killed move of a guest leaves."""
    root = cib.parse_tree(CIB)
    move_constraint.add(root, guest, "n2", until=2_000_000_000, settings=move_constraint.MigrationSettings(**settings))
    return cib.format_tree(root)


class ScriptedNode(FakeHost):
    """It always shows the same CIB and status. What it is told, and the edits that it is given, are only noted."""

    def __init__(self, text, monkeypatch):
        super().__init__()
        self.commands.update({cib.query_argv(): text, crm_mon.ARGV: STATUS})
        self.told = []
        self.edits = []
        monkeypatch.setattr(cib, "apply_edit", lambda _host, edit: self.edits.append(edit))

    def run(self, *argv, **options):
        if argv not in (cib.query_argv(), crm_mon.ARGV):
            self.commands[argv] = ""
            self.told.append(" ".join(argv))
        return super().run(*argv, **options)

    def edited(self):
        root = cib.parse_tree(cib.query(self))
        for edit in self.edits:
            edit(root)
        return root


GUESTS = [("web1",), ("web1", "web2")]


@pytest.mark.parametrize("guests", GUESTS)
def test_the_constraint_of_a_killed_move_goes_and_an_administrator_s_stays(monkeypatch, guests):
    host = ScriptedNode(with_move("web1", allow_migrate="true", on_fail="block"), monkeypatch)
    remove_orphaned_moves(host, guests, timeout=300)
    root = host.edited()
    assert holds.list_moved(root) == ()
    assert "on-fail" not in cib.format_tree(root)
    assert "cli-ban-web1-on-n3" in cib.format_tree(root)
    first = host.told[0]
    refreshed = [words for words in host.told if "--refresh" in words]
    assert first.startswith("crm_resource --wait"), "a guest that is half over is stopped where its constraint goes"
    assert [words.rpartition(" ")[2] for words in refreshed] == ["n2", "n1"], "the node that runs it comes last"


@pytest.mark.parametrize("guests", GUESTS)
def test_where_no_move_was_killed_the_cluster_is_told_nothing(monkeypatch, guests):
    host = ScriptedNode(CIB, monkeypatch)
    remove_orphaned_moves(host, guests, timeout=300)
    assert (host.edits, host.told) == ([], [])


def test_a_move_that_somebody_else_makes_of_another_guest_is_left_alone(monkeypatch):
    host = ScriptedNode(with_move("web2"), monkeypatch)
    remove_orphaned_moves(host, ("web1",), timeout=300)
    assert (host.edits, host.told) == ([], [])
