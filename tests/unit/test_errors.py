"""An error has its subject, problem and remedies as values, and its text is made from them."""

from __future__ import annotations

import copy

import pytest

from kvmha.errors import UNCHANGED, ObjectionsError, UserError, describe_error, no_such, without_unchanged
from kvmha.host import CommandError
from kvmha.remedy import (
    about,
    advise,
    join,
    parse_subject,
    remedies_of,
    subject_of,
    with_remedy,
    with_subject,
    without_subject,
)

STOP = advise("kvmha guest stop web1", "stops it")


def test_an_error_has_fields():
    error = UserError(about("web1", "is running: on n1"), STOP)
    assert (error.subject, error.problem, error.remedies) == ("web1", "is running: on n1", (STOP,))
    assert not error.is_unchanged
    assert str(error) == "web1: is running: on n1 (kvmha guest stop web1 stops it)"
    assert remedies_of(str(error)) == remedies_of(STOP)


@pytest.mark.parametrize(
    "message",
    [
        about("web1", "fails") + " (x)",
        with_remedy(about("web1", "fails"), "x"),
        join(" ", (about("web1", "fails"), "(x)")),
        about("{guest}", "fails (x)").format(guest="web1"),
        copy.deepcopy(about("web1", "fails (x)")),
        UserError(about("web1", "fails"), "x"),
        describe_error(UserError(about("web1", "fails"), "x")),
        CommandError(("web1:",), "fails (x)"),
        parse_subject("web1: fails (x)"),
    ],
)
def test_a_subject_is_named_once(message):
    assert without_subject("web1", message) == "fails (x)"
    assert with_subject("web1", message) == "web1: fails (x)"
    assert with_subject("web", message) == "web: web1: fails (x)"


def test_a_text_that_only_looks_so_has_no_subject():
    assert without_subject("web1", "web1: fails") == "web1: fails"
    assert subject_of("n1: " + about("web1", "fails")) == ""
    assert subject_of(str(no_such("node", "n9", ["n1"]))) == ""
    assert subject_of(parse_subject("no quorum")) == ""


def test_the_problem_of_a_command_lacks_its_program():
    assert CommandError(("/usr/bin/virsh", "list"), "exited with 1").problem == "exited with 1"


@pytest.mark.parametrize(
    ("error", "before", "after"),
    [
        (UserError("a", "b"), "a (b); nothing was changed", "a (b)"),
        (UserError("a\nb"), "a\nb\nnothing was changed", "a\nb"),
        (UserError("a", UNCHANGED, "b"), "a (nothing was changed; b)", "a (b)"),
        (UserError("a", UNCHANGED), "a (nothing was changed)", "a"),
        (ObjectionsError(["a", "b"], "c"), "a\nb\nnothing was changed (c)", "a\nb (c)"),
        (ObjectionsError(["a"]), "a\nnothing was changed", "a"),
    ],
)
def test_an_error_says_whether_something_was_changed(error, before, after):
    error.is_unchanged = True
    assert str(error) == before
    error.is_unchanged = False
    assert str(error) == after


def test_the_word_of_another_node_that_nothing_was_changed_can_be_taken_back():
    text = without_unchanged("web1: ssh exited with 2: is running; nothing was changed")
    assert (text, subject_of(text)) == ("web1: ssh exited with 2: is running", "web1")
