"""The commands that the page may offer: whole, valid, and meant for this node."""

from __future__ import annotations

import pytest

from kvmha.cli.monitoring.remedy_commands import add_commands, list_commands
from kvmha.policy.cluster.absent_nodes import NODE_REMEDIES
from kvmha.problem import Problem
from kvmha.record import plain
from kvmha.remedy import advise, advise_step

PUBLISH = "kvmha cluster facts --publish"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (NODE_REMEDIES["in standby"].format(node="n2"), ["! undrain n2"]),
        (NODE_REMEDIES["offline"].format(node="n2"), ["? log --node n2"]),
        (NODE_REMEDIES["unclean"].format(node="n2"), ["! cluster start --without n2"]),
        (advise("kvmha log", "shows why") + "; " + advise("kvmha guest start web1"), ["? log", "! guest start web1"]),
        (advise("kvmha migrate web1 NODE", blanks=["NODE"]), ["! migrate web1"]),
        (advise("kvmha guest start DC"), ["! guest start DC"]),
        (advise("kvmha fence prove --show"), ["? fence prove --show"]),
        (advise("kvmha migrate web1", node="n1", place="there"), ["! migrate web1"]),
        (advise("kvmha migrate web1", node="n2"), []),
        (advise_step(PUBLISH, "tells the other nodes at once", node="n2"), []),
        (advise("kvmha site back web1", place="at the standby site"), []),
        (advise("kvmha backup run GUEST", blanks=["GUEST"]), []),
        (advise("kvmha status --of-a-later-release"), []),
        (advise("pcs status"), []),
        ("its monitor says kvmha guest stop web1", []),
    ],
)
def test_the_commands_for_n1(text, expected, capsys):
    commands = list(list_commands(text, "n1"))
    assert [" ".join(("?!"[command["is_change"]], *command["words"])) for command in commands] == expected
    assert all(text.startswith(command["text"], command["at"]) for command in commands)
    assert capsys.readouterr() == ("", "")


def test_of_one_command_for_two_nodes_only_that_of_this_node_is_offered():
    text = advise(PUBLISH, node="n1") + "; " + advise(PUBLISH, node="n2")
    (command,) = list_commands(text, "n2")
    assert text[: command["at"]].endswith("on n2: ")


def test_both_texts_of_a_point_have_commands_and_confirm_is_explained():
    said = "n2 is lost: see " + advise("kvmha quorum")
    remedy = advise("kvmha cluster start --without n2")
    point = plain(Problem(code="nodes", level="bad", said=said, remedy=remedy))
    add_commands({"points": [point]}, "n1")
    quorum, start = point["commands"]
    assert (quorum["key"], quorum["confirm"], start["key"]) == ("said", "", "remedy")
    assert "has no power" in start["confirm"]
