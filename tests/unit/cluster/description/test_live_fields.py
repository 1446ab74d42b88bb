"""A change, a backup and a description of the cluster read a guest's fields alike."""

from __future__ import annotations

from kvmha.actions.backup_store import stored_fields
from kvmha.actions.guest_config import live_description
from kvmha.features.apply.running_resources import describe_resources
from kvmha.tools.pacemaker import cib
from tests.fakes import FakeHost

NODES = ("n1", "n2", "n3")


def read_all(constraints="", defaults=""):
    """Return web1 as each of the three has it."""
    nodes = "".join(f'<node id="{number}" uname="{name}"/>' for number, name in enumerate(NODES, 1))
    guests = "".join(
        f'<primitive id="{name}" class="ocf" provider="kvmha" type="VirtualDomain"><instance_attributes id="{name}-p">'
        f'<nvpair id="{name}-c" name="config" value="/{name}.xml"/></instance_attributes></primitive>'
        for name in ("web1", "db1")
    )
    text = (
        f"<configuration><crm_config/><nodes>{nodes}</nodes><resources>{guests}</resources>"
        f'<constraints>{constraints}</constraints><rsc_defaults><meta_attributes id="d">{defaults}</meta_attributes>'
        "</rsc_defaults></configuration>"
    )
    live = cib.parse(f"<cib>{text}</cib>")
    described = describe_resources(FakeHost(), live, [{"name": name} for name in NODES], ())["guests"][0]
    return next(live_description.list_guests(live)), stored_fields.parse_resource(text.encode(), "web1"), described


def locate(name, node, score):
    return f'<rsc_location id="{name}" rsc="web1" node="{node}" score="{score}"/>'


def test_defaults_count():
    defaults = '<nvpair id="a" name="allow-migrate" value="true"/><nvpair id="b" name="priority" value="7"/>'
    changed, stored, described = read_all(defaults=defaults)
    assert (changed.migrate, changed.priority) == (True, 7)
    assert (stored.fields["migrate"], stored.fields["priority"]) == (True, "7")
    assert (described.get("migrate", True), described["priority"]) == (True, 7)


def test_a_score_counts_in_any_spelling():
    changed, stored, described = read_all('<rsc_colocation id="c" rsc="web1" with-rsc="db1" score="-1000000"/>')
    assert list(changed.never_with) == stored.fields["never_with"] == described["never_with"] == ["db1"]


def test_a_later_constraint_hides_no_ban():
    changed, stored, described = read_all(locate("web1-not-on-n3", "n3", "-INFINITY") + locate("other", "n3", "5"))
    assert list(changed.nodes) == described["nodes"] == ["n1", "n2"]
    assert stored.banned == ("n3",)


def test_a_ban_by_hand_is_not_restored():
    changed, stored, _ = read_all(locate("web1-prefers-n2", "n2", "100") + locate("cli-ban", "n2", "-INFINITY"))
    assert (changed.prefers, changed.nodes) == (None, ("n1", "n3"))
    assert (stored.fields["prefers"], stored.banned) == ("n2", ())
