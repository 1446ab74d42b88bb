"""A change made by hand that is kept is there after an application, whatever else of the same item has changed."""

from __future__ import annotations

import pytest

from kvmha.features.apply import difference_commands
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import difference, editor
from kvmha.tools.pacemaker.cib.configuration_items import items
from tests.unit.tools.pacemaker.cib.test_difference import THIRD, YAML, Story

TEXT = f"""{YAML}
alerts:
  - {{name: mail, path: /usr/share/mail.sh, options: {{email_sender: a@example.org}}, recipients: [ops@example.org]}}
"""
RECIPIENT = '<recipient id="mail-recipient-2" value="byhand@example.org">{0}</recipient>'
PATIENT = '<meta_attributes id="by-hand-m"><nvpair id="by-hand-t" name="timeout" value="99s"/></meta_attributes>'


def add(name, text):
    """Return a change by hand: an element more in the one of that id."""

    def edit(root):
        (new,) = cib.parse_tree(f"<cib><configuration>{text}</configuration></cib>").find("configuration")
        editor.find_element(root, name).append(new)

    return edit


def put(name, **attributes):
    """Return a change by hand: other attributes of an element."""

    def edit(root):
        for key, value in attributes.items():
            editor.set_attribute(editor.find_element(root, name), key.replace("_", "-"), value)

    return edit


def select(root):
    (new,) = cib.parse_tree("<cib><configuration><select><select_fencing/></select></configuration></cib>").find(
        "configuration"
    )
    editor.find_element(root, "mail").insert(1, new)


def remove(name):
    return lambda root: editor.remove(editor.find_element(root, name))


def operation(root, resource, name):
    return next(each for each in editor.find_element(root, resource).iter("op") if each.get("name") == name)


def slower(root):
    operation(root, "web1", "monitor").set("timeout", "777s")


def gone(root):
    editor.remove(operation(root, "web1", "monitor"))


MORE = ("recipients: [ops@example.org]", "recipients: [ops@example.org, noc@example.org]")
LESS = ("recipients: [ops@example.org]", "recipients: []")
OTHER_PATH = ("/usr/share/mail.sh", "/usr/share/other.sh")
OTHER_SENDER = ("a@example.org", "b@example.org")


@pytest.mark.parametrize("described", [MORE, LESS, OTHER_PATH, OTHER_SENDER], ids=["more", "less", "path", "option"])
@pytest.mark.parametrize(
    "by_hand",
    [
        pytest.param(add("mail", RECIPIENT.format("")), id="recipient"),
        pytest.param(add("mail", RECIPIENT.format(PATIENT)), id="recipient-with-options"),
        pytest.param(select, id="events"),
        pytest.param(put("mail", description="for the night"), id="description"),
    ],
)
def test_an_alert_that_people_have_added_to(described, by_hand):
    check(described, by_hand, is_followed=True)


@pytest.mark.parametrize(
    ("described", "by_hand"),
    [
        pytest.param(("prefers: n1", "prefers: n2"), put("web1-prefers-n1", score="77"), id="score-of-a-location"),
        pytest.param(("web2.xml", "web3.xml"), slower, id="time-of-an-operation"),
        pytest.param(("web2.xml", "web3.xml"), gone, id="operation"),
    ],
)
def test_other_things_that_people_have_changed(described, by_hand):
    check(described, by_hand, is_followed=False)


def check(described, by_hand, *, is_followed):
    story = Story(TEXT).apply()
    by_hand(story.root)
    story.describe(*described)
    found = story.compare()
    kept = [(each.live_id or each.item.id, change) for each in found.by_hand() for change in each.kept]
    assert kept or [each for each in found.by_hand() if each.by_hand]
    before = items(story.live)
    shown = {
        name: difference_commands.command_lines(found.to_do(), story.wanted.cib(), story.live, name)
        for name in ("pcs", "crmsh")
    }
    story.apply()
    after = items(story.live)
    assert [after[name].fields.get(change.field) for name, change in kept] == [change.live for _name, change in kept]
    for name in (each.live_id for each in found.by_hand() if each.by_hand and each.live_id):
        assert after[name] == before[name]
    assert not story.open()
    ids = [each.get("id") for each in story.root.find("configuration").iter("*") if each.tag != "resource_ref"]
    ids = [name for name in ids if name]
    assert len(ids) == len({*ids})
    if is_followed:
        assert found.to_do()
        if any("byhand" in change.field for _name, change in kept):
            assert all("byhand@example.org" in "\n".join(lines) for lines in shown.values()), shown


@pytest.mark.parametrize(("by_hand", "is_described"), [(gone, True), (slower, False)], ids=["removed", "slower"])
def test_an_operation_that_would_change_by_halves_is_kept_whole(by_hand, is_described):
    """The description says more of an operation that somebody removed, or drops one that somebody changed."""
    story = Story(TEXT).apply()
    by_hand(story.root)
    wanted = story.wanted.cib()
    web1 = wanted.resource("web1")
    rest = [each for each in web1.operations if each.name != "monitor"]
    more = [each.replace(on_fail="block") for each in web1.operations if each.name == "monitor" and is_described]
    new = web1.replace(operations=(*rest, *more))
    wanted = wanted.replace(resources=tuple(new if each.id == "web1" else each for each in wanted.resources))
    (found,) = [each for each in difference.compare(wanted, story.live).differences if each.item.id == "web1"]
    assert (found.fields, {change.field.partition(".")[0] for change in found.kept}) == ((), {"op monitor"})


def test_a_constraint_that_somebody_changed_is_kept_whole():
    story = Story(TEXT.replace("guests:\n", THIRD)).apply()
    (order,) = [each.id for each in story.live.orders if each.sets]
    put(order, kind="Mandatory")(story.root)
    before = items(story.live)[order]
    story.describe("  - {name: web2,", "  - {name: web3, config: /etc/web3.xml}\n  - {name: web2,")
    assert (order in story.open(), {*story.kept()[order]}) == (False, {"kind", "sets"})
    assert items(story.apply().live)[order] == before
    assert story.open(order) == {order: "change"}
    assert items(story.apply(order).live)[order].fields["kind"] == "Optional"
