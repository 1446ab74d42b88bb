"""A remedy keeps its fields on the way to its reader: through sentences, errors, and the JSON of another node."""

from __future__ import annotations

import json

import pytest

from kvmha.errors import UserError, describe_error
from kvmha.host import CommandError
from kvmha.policy.cluster.unfinished_work import UnfinishedWork
from kvmha.record import plain
from kvmha.remedy import SHELL, Advice, Remedy, advise, advise_step, join, printed_remedies, remedies_of
from kvmha.store.decoding import from_plain

STOP = advise("kvmha guest stop web1", "stops it", node="n2")
VALUE = Remedy(words=("kvmha", "guest", "stop", "web1"), node="n2", reason="stops it")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (STOP, "on n2: kvmha guest stop web1 stops it"),
        (advise("kvmha tasks", node="n2", place="there", condition="if it hangs:"), "if it hangs: kvmha tasks there"),
        (advise(("kvmha", "image", "add", "/my disk; reboot")), "kvmha image add '/my disk; reboot'"),
        (advise("kvmha image add FILE|URL", blanks=["FILE|URL"]), "kvmha image add FILE|URL"),
        (advise("kvmha guest log it's"), """kvmha guest log 'it'"'"'s'"""),
        (advise_step((*SHELL, "dmesg | tail"), "says why", node="n2"), "dmesg | tail   # on n2: says why"),
        (str(UserError("web1: runs", "wait", "", STOP)), "web1: runs (wait; on n2: kvmha guest stop web1 stops it)"),
    ],
)
def test_how_it_is_printed(text, expected):
    assert text == expected


@pytest.mark.parametrize(
    "text",
    [
        "first " + STOP + ", then again",
        join("\n", ["one", STOP, STOP]),
        str(UserError("web1: runs", STOP)),
        str(CommandError(("virsh",), STOP)),
        advise("kvmha guest stop {guest}", "stops it", node="{node}").format(guest="web1", node="n2"),
    ],
)
def test_a_longer_text_keeps_the_value(text):
    assert remedies_of(text) == (VALUE,)


@pytest.mark.parametrize(("message", "expected"), [(f"not renamed: web1: runs ({STOP})", (VALUE,)), ("disk full", ())])
def test_an_error_has_the_remedy_of_an_earlier_one_only_if_it_quotes_it(message, expected):
    error = UserError(message)
    error.__context__ = UserError("web1: runs", STOP)
    assert (describe_error(error), remedies_of(describe_error(error))) == (message, expected)


def test_json_has_the_value_beside_the_text():
    work = UnfinishedWork(guest="web1", kind="new", verb="guest create", said="is half made", remedy=STOP)
    sent = json.loads(json.dumps(plain(work)))
    assert sent["remedy"] == "on n2: kvmha guest stop web1 stops it"
    assert from_plain(UnfinishedWork, sent).remedies == (VALUE,)


def test_a_command_line_that_a_text_does_not_show_is_not_sent_with_it():
    again = Advice("run the command again", [Remedy(words=("kvmha", "image", "add", "https://ann:secret@nas/a.iso"))])
    assert printed_remedies(STOP + ", then " + again) == (VALUE,)
