"""The command kvmha: what it prints, and with which code it leaves."""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path
from subprocess import PIPE, Popen, run
from typing import TYPE_CHECKING

import pytest

import kvmha
from kvmha.actions.pools.folder_storage import AFTER_A_DEATH
from kvmha.cli import install_agents
from kvmha.cli.main import GROUPS, VERBS, WITH_SUBVERBS, Parser, add_verbs, main, make_parser
from kvmha.cli.offered_verbs import FOR_PROGRAMS, MEANT
from kvmha.errors import UserError
from kvmha.host import CommandError, CommandFailed, CommandMissing, CommandTimeout, Completed
from tests.fakes import FakeHost

if TYPE_CHECKING:
    from pytest_mock import MockerFixture


def test_the_help_has_every_verb_once(capsys: pytest.CaptureFixture[str]) -> None:
    assert sorted(verb for verbs in GROUPS.values() for verb in verbs) == sorted(VERBS)
    with pytest.raises(SystemExit):
        main(["--help"])
    assert "\nhosts:\n  drain           move all guests away from a node" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("error", "code", "sentence"),
    [
        pytest.param(UserError("no lab is named x"), 2, "no lab is named x", id="user-error"),
        pytest.param(
            CommandMissing(("pcs",), "is not installed"),
            2,
            "pcs is not installed",
            id="command-missing",
        ),
        pytest.param(
            CommandMissing(("cibadmin", "--query"), "is not installed"),
            2,
            "Pacemaker: not installed on this machine (run it on a node of the cluster)",
            id="pacemaker-missing",
        ),
        pytest.param(CommandTimeout(("/sbin/pcs",), "did not end"), 1, "pcs did not end", id="command-timeout"),
        pytest.param(CommandError(("virsh",), "exited with 1: no"), 1, "virsh exited with 1: no", id="command-failed"),
        pytest.param(
            CommandError(("qemu-img",), 'exited with 1: Failed to get shared "write" lock'),
            1,
            f'qemu-img exited with 1: Failed to get shared "write" lock\n{AFTER_A_DEATH}',
            id="image-locked",
        ),
        pytest.param(
            CommandError(("qemu-io",), f'exited with 1: Failed to get "write" lock ({AFTER_A_DEATH})'),
            1,
            f'qemu-io exited with 1: Failed to get "write" lock ({AFTER_A_DEATH})',
            id="image-locked-and-explained",
        ),
        pytest.param(
            ModuleNotFoundError("no", name="jinja2.loaders"),
            2,
            "jinja2.loaders: Python module not installed (apt install python3-jinja2, or pip install Jinja2)",
            id="library-missing",
        ),
        pytest.param(
            OSError(errno.ENOSPC, "No space left on device", "/var/x"),
            1,
            "/var/x: No space left on device",
            id="disk-full",
        ),
    ],
)
def test_an_error_becomes_one_sentence_and_its_code(
    error: Exception, code: int, sentence: str, mocker: MockerFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    # add() looks the handler up when it runs, so that the verb does whatever stands here.
    mocker.patch.object(install_agents, "handler", side_effect=error)
    assert main(["install-agents"]) == code
    assert capsys.readouterr().err == f"kvmha: {sentence}\n"


@pytest.mark.parametrize(
    ("user", "sentence"),
    [
        (0, "cannot reach the cluster: cibadmin exited with 102: no (run it on a node of the cluster)"),
        (
            65534,
            "cannot reach the cluster as this user: cibadmin exited with 102: no (run it as root on a node of the "
            "cluster)",
        ),
    ],
)
def test_pacemaker_that_lets_nobody_in_is_told_from_one_that_lets_root_in(user, sentence, mocker, capsys):
    error = CommandFailed(Completed(argv=("cibadmin", "--query"), rc=102, out="", err="no"))
    mocker.patch.object(install_agents, "handler", side_effect=error)
    mocker.patch("os.geteuid", return_value=user)
    assert main(["install-agents"]) == 1
    assert capsys.readouterr().err == f"kvmha: {sentence}\n"


def test_ctrl_c_leaves_without_a_word(mocker: MockerFixture, capsys: pytest.CaptureFixture[str]) -> None:
    mocker.patch.object(install_agents, "handler", side_effect=KeyboardInterrupt)
    assert main(["install-agents"]) == 130
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    "error",
    [
        pytest.param(ModuleNotFoundError("no", name="kvmha.policy.typo"), id="module-of-ours"),
        pytest.param(FileNotFoundError(errno.ENOENT, "no", "x"), id="file"),
        pytest.param(KeyError("x"), id="key"),
    ],
)
def test_a_mistake_of_ours_keeps_its_traceback(error: Exception, mocker: MockerFixture) -> None:
    mocker.patch.object(install_agents, "handler", side_effect=error)
    with pytest.raises(type(error)):
        main(["install-agents"])


def test_the_handlers_code_is_the_exit_code(mocker: MockerFixture) -> None:
    mocker.patch.object(install_agents, "handler", return_value=7)
    assert main(["install-agents"]) == 7


@pytest.mark.parametrize("words", [["quorum", "--qdevice-alive", "maybe"], ["replay"], ["drbd", "nonsense"], []])
def test_words_that_make_no_sense_are_told_in_one_sentence(
    words: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as left:
        main(words)
    err = capsys.readouterr().err
    assert (left.value.code, err.count("\n")) == (2, 1), err


@pytest.mark.parametrize(
    ("line", "key", "value"),
    [
        ("guest add a.xml --stopped prefers=n2", "fields", ["prefers=n2"]),
        ("guest create a vcpu=2 --stopped memory=1G --timeout 5 disk=1G", "fields", ["vcpu=2", "memory=1G", "disk=1G"]),
        ("guest clone a b --stopped vcpu=2", "fields", ["vcpu=2"]),
        ("guest set a --dry-run -- --edit --vcpus 2", "changes", ["--edit", "--vcpus", "2"]),
        ("disk move a vda --dry-run nas", "pool", "nas"),
    ],
)
def test_arguments_may_follow_an_option(line: str, key: str, value: object) -> None:
    assert getattr(make_parser(line.split()).parse_args(line.split()), key) == value


@pytest.mark.parametrize(
    ("line", "value"),
    [("guest clone a b --timeout 5", 5), ("guest clone a b --timeout 90s", 1.5), ("disk remove a vdb --timeout 5", 5),
     ("disk remove a vdb --timeout 2m", 120)],
)  # fmt: skip
def test_a_time_has_its_unit_or_that_of_the_option(line: str, value: float) -> None:
    assert make_parser(line.split()).parse_args(line.split()).timeout == value


def test_what_is_no_time_is_refused_with_examples(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["disk", "remove", "a", "vdb", "--timeout", "2x"])
    assert "--timeout/--wait: not a time: 2x (expected a whole number, or 90s, 5m, 2h)" in capsys.readouterr().err


@pytest.mark.parametrize(
    "line",
    [
        "guest add a.xml --stoped x=1",
        "disk move a vda nas --json b",
        "guest pause a --json b",
    ],
)
def test_a_word_too_many_is_refused_after_an_option_too(line: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        make_parser(line.split()).parse_args(line.split())
    assert "unrecognized arguments" in capsys.readouterr().err


def test_an_unknown_verb_is_bad_input(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as leaving:
        main(["instal-agents"])
    assert leaving.value.code == 2
    assert "invalid choice: 'instal-agents'" in capsys.readouterr().err


def test_the_checkout_runs_as_a_module(checkout: Path) -> None:
    done = run([sys.executable, "-m", "kvmha", "--version"], cwd=checkout, capture_output=True, text=True, check=True)
    assert done.stdout == f"kvmha {kvmha.__version__}\n"


def test_every_verb_is_a_module_that_adds_it() -> None:
    parser = Parser()
    subparsers = parser.add_subparsers()
    add_verbs(subparsers, VERBS)
    assert list(subparsers.choices) == list(VERBS)
    assert {verb for verb, added in subparsers.choices.items() if added.verbs is not None} == set(WITH_SUBVERBS)


@pytest.mark.parametrize(
    "words",
    [pytest.param(["--help"], id="argparse"), pytest.param(["install-agents", "--root", "."], id="verb")],
)
def test_a_reader_that_leaves_early_costs_no_traceback(words: list[str], checkout: Path, tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    command = [sys.executable, "-m", "kvmha", *words]
    # Buffered, as it is for people: the pipe is found broken only at the end.
    plain = {name: value for name, value in os.environ.items() if name != "PYTHONUNBUFFERED"}
    plain["PYTHONPATH"] = str(checkout)
    with Popen(command, cwd=tmp_path, env=plain, stdout=writer, stderr=PIPE, text=True) as asked:
        os.close(writer)
        assert asked.stderr is not None
        said = asked.stderr.read()
    assert said == ""
    assert asked.returncode == 141


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("check", "cluster check or kvmha host check"),
        ("apply", "cluster apply"),
        ("plan", "drill plan or kvmha update plan"),
        ("watch", "site watch"),
        ("stauts", "status"),
        ("guest migrate", "migrate"),
        ("guest snapshot", "snapshot create"),
        ("guest backup", "backup run"),
        ("guest shutdown", "guest stop"),
        ("guest strat", "guest start"),
        ("node drain", "drain"),
        ("node undrain", "undrain"),
        ("host drain", "drain"),
        ("cluster status", "status"),
    ],
)
def test_the_verb_that_was_meant_is_named(typed: str, meant: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as left:
        main([*typed.split(), "x"])
    assert left.value.code == 2
    assert capsys.readouterr().err.endswith(f"; did you mean kvmha {meant}?\n")


def test_each_hint_leads_from_no_verb_to_one() -> None:
    subparsers = Parser().add_subparsers()
    add_verbs(subparsers, WITH_SUBVERBS)
    known = {*VERBS, *(f"{verb} {word}" for verb, added in subparsers.choices.items() for word in added.verbs.choices)}
    assert not known & MEANT.keys()
    assert {words for meant in MEANT.values() for words in meant} <= known


@pytest.mark.parametrize("words", FOR_PROGRAMS)
def test_a_verb_for_programs_works_and_is_not_offered(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    _, verb, hidden = words.split()
    assert make_parser([verb]).parse_args([verb, hidden]).handler
    assert main(["--complete", verb, ""], FakeHost()) == 0
    assert hidden not in capsys.readouterr().out.split()
    for asked, listed in (("--help", f"\n    {hidden} "), ("xyz", hidden)):
        with pytest.raises(SystemExit):
            main([verb, asked])
        assert listed not in "".join(capsys.readouterr())
