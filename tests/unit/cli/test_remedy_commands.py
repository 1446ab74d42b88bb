"""The commands within a remedy: whole, valid, and meant for this node."""

from __future__ import annotations

import pytest

from kvmha.cli.remedy_commands import add_commands, find_commands
from kvmha.policy.protection import NODE_REMEDIES

NAMES = {"web1", "web2", "n1", "n2", "nas"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (NODE_REMEDIES["in standby"].format(node="n2"), ["! undrain n2"]),
        (NODE_REMEDIES["offline"].format(node="n2"), ["? log --node n2"]),
        (NODE_REMEDIES["unclean"].format(node="n2"), ["! cluster start --without n2"]),
        (NODE_REMEDIES["being updated"].format(node="n2"), ["? update status"]),
        ("kvmha log --guest web1 shows why; then kvmha guest start web1 (it only clears the failure)",
         ["? log --guest web1", "! guest start web1"]),
        ("kvmha guest remove web1 continues it; kvmha guest start web1 gives it up",
         ["! guest remove web1", "! guest start web1"]),
        ("kvmha disk grow web1 vda 20G continues it", ["! disk grow web1 vda 20G"]),
        ("kvmha disk move web1 vdb nas continues it", ["! disk move web1 vdb nas"]),
        ("move a guest away: kvmha migrate web1 NODE", ["! migrate web1"]),
        ("kvmha fence prove --show lists all paths", ["? fence prove --show"]),
        ("kvmha cluster shutdown --dry-run shows what happens at a low battery", ["? cluster shutdown --dry-run"]),
        ("kvmha whatif kill n1 shows what would happen", ["? whatif kill n1"]),
        ("kvmha pool prune NAME --now --confirm NAME", []),
        ("kvmha site back web1 at the standby site returns it", []),
        ("kvmha cluster facts --publish there", []),
        ("kvmha migrate web1 on n2 reverts it", []),
        ("its kvmha is older; the same kvmha guest create continues it; kvmha guest; kvmha status --help", []),
        ("kvmha guest start web9; kvmha  ; pcs node unmaintenance n1", []),
    ],
)  # fmt: skip
def test_commands_are_found(text, expected, capsys):
    found = list(find_commands(text, NAMES))
    assert [" ".join(("?!"[each["is_change"]], *each["words"])) for each in found] == expected
    assert all(each["text"] in text for each in found)
    assert capsys.readouterr() == ("", "")


def test_the_sentence_counts_only_without_a_remedy_and_confirm_is_explained():
    points = [
        {
            "name": "actions",
            "said": "its monitor says kvmha guest stop web1",
            "remedy": "kvmha cluster start --without n2",
        },
        {"name": "apart", "said": "they run together (kvmha migrate web1 n2 separates them)", "remedy": ""},
    ]
    add_commands({"points": points, "guests": [{"name": "web1"}], "nodes": [{"name": "n2"}]})
    (start,), (migrate,) = (point["commands"] for point in points)
    assert "has no power" in start["confirm"]
    assert (migrate["text"], migrate["confirm"]) == ("kvmha migrate web1 n2", "")
