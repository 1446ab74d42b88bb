"""Decisions that earlier releases wrote into their journals are shown and made again by today's commands.

From 0.2.0 on, each release was given the inputs recorded by 0.1.0, and wrote the files with its own code.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from kvmha.cli import main
from kvmha.policy.journal import decision_migration, decision_tags, decisions
from kvmha.store.files import DECISIONS
from tests.fakes import FakeHost

RECORDED = Path(__file__).parent / "recorded"
ALL_TAGS = {*decision_tags.PLACES, *decision_tags.PROBLEM_TAGS.values()}
RELEASES = ("0.1.0", "0.2.0", "0.3.0", "0.4.0")
KINDS = [kind.name for kind in decisions.KINDS]


def read_recorded(release, kind):
    return (RECORDED / f"kvmha-{release}" / "decisions" / f"{kind}.json").read_text()


def with_decision(text):
    """Return a node whose journal has that decision as "one"."""
    host = FakeHost()
    host.write(f"{DECISIONS.path}/one.json", text)
    return host


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("release", RELEASES)
def test_a_decision_is_shown_with_tags_and_made_again(release, kind, capsys):
    host = with_decision(read_recorded(release, kind))
    assert main.main(["decisions", "one", "--json"], host) == 0
    shown = capsys.readouterr().out
    assert json.loads(shown)["version"] == release
    tags = set(re.findall(r'"record": "(.*)"', shown))
    assert tags
    assert tags <= ALL_TAGS
    code = main.main(["replay", "one"], host)
    replayed = capsys.readouterr().out
    if kind != "survivor":
        assert code == 0, replayed
        return
    # Its rival has no current disk, and now waits longer. Nothing else differs.
    differences = dict(re.findall(r"answer\.(\S+): (.*)", replayed))
    assert (code, list(differences)) == (1, ["choice.delay_s", "delays.fence-n2", "said"])
    assert differences["choice.delay_s"] == "was 19, is 44"


def test_no_tag_of_a_stored_decision_is_gone():
    assert set(decision_migration.STORED_NAMES) <= ALL_TAGS


def test_another_wording_is_no_other_decision():
    entry = json.loads(read_recorded("0.1.0", "start"))
    answer = json.dumps(entry["answer"])

    def replay(old, new):
        assert old in answer
        text = json.dumps({**entry, "answer": json.loads(answer.replace(old, new))})
        return main.main(["replay", "one"], with_decision(text))

    assert replay("says its libvirt", "as libvirt says") == 0
    assert replay("n1 has 1 MiB", "n1 has 3 MiB") == 1
