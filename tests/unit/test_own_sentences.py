"""No code looks for words in a message of kvmha: whoever rewords the message would not know.

Within a process a value says it. Where only text arrives, as in an exit reason, writer and reader share a constant.
Nor does code cut a subject off a message: ``kvmha.remedy.about`` makes it a value, and ``parse_subject`` reads text.
"""

from __future__ import annotations

import ast
import re

import pytest

SEARCHES = {"startswith", "endswith", "removeprefix", "removesuffix", "partition", "rpartition", "replace", "find"}

WORDS = re.compile(r"[a-z] [a-z]|^ [a-z]{3}|[a-z]{3} $")

READERS_OF_OTHERS = ("tools", "lab")

NO_MESSAGES = {
    ("alert/boot_loop.py", "Operation reboot "): "Pacemaker's",
    ("alert/boot_loop.py", " for "): "Pacemaker's",
    ("alert/pacemaker_alert.py", "Operation on "): "Pacemaker's",
    ("features/apply/corosync_items.py", "link "): "the name of a section",
    ("features/apply/host_files.py", " name "): "a key in a script's output",
    ("features/apply/new_thin_pools.py", "empty "): "a key in a script's output",
    ("features/apply/new_thin_pools.py", "warning "): "a key in a script's output",
    ("cluster/state/constraint_trial.py", "<lrm_resource "): "XML",
    ("features/guests/overview.py", "<feature "): "XML",
    ("features/imports/sources.py", "does not exist"): "Proxmox's",
    ("features/reconcile/has_work.py", "Designated Controller is: "): "crmadmin's",
    ("features/reconcile/triggers.py", ' epoch="'): "XML",
    ("features/reconcile/triggers.py", " operation_key="): "XML",
    ("features/reconcile/triggers.py", "<node_state "): "XML",
    ("actions/backup_store/repository.py", "export "): "a shell's",
    ("policy/drills/drill_gates.py", "timed out"): "ssh's",
}

CUTS = {*SEARCHES, "split", "rsplit", "compile"}

SUBJECT = re.compile(r"""^f?['"]((\{[^{}]*\}|kvmha|restic|): |\{[^{}]*\}:['"]$)""")

MESSAGE = re.compile(r"^str\((error|answer)\)$|(message|said|sentence|remark|reason|refusal|failure|problem)$")

IN_WORDS = re.compile(r"(message|said|sentence|remark)\.split\(\)$")

NAME = re.compile(r"(name|guest|node|resource|subject)$")

OTHER_CUTS = {
    ("cli/guests/guest.py", "guest.remark.startswith(guest.name)"): "an exit reason",
    ("errors.py", "UNCHANGED in text"): "a quoted error",
    ("remedy.py", "text.partition(': ')"): "an exit reason, or an error of the other site",
    ("features/site/last_changes.py", "line.startswith(f'{self._guest}: {SHUTTING_DOWN}')"): "a line of the other site",
    ("policy/guests/run_state.py", "remark.partition(' ')"): "an exit reason",
    ("storage/disk_probe.py", "text.rpartition(': ')"): "qemu-io's",
}

ERRORS = {"UserError", "HeldError", "UnfinishedError", "SiteError"}

TYPED_SUBJECT = re.compile(r"""(with_remedy\()?f['"]\{[^{}!]*\}: """)

PAGE_CUT = re.compile(
    r"(?:said|remark|remedy|sentence|message|output|state)\S*\.(?:replace|split|match|startsWith|endsWith)\("
)

PAGE_CUTS = {
    ("commands.js", "output.trim().replace("): "the name of the program before an error",
}


def list_searched(tree):
    """Yield the words, written in place, that the code looks for in a text."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Compare) and isinstance(node.ops[0], (ast.In, ast.NotIn)):
            wanted = node.left
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") in SEARCHES and node.args:
            wanted = node.args[0]
        else:
            continue
        texts = (each.value for each in ast.walk(wanted) if isinstance(each, ast.Constant))
        yield from (text for text in texts if isinstance(text, str) and WORDS.search(text))


def list_cuts(tree):
    """Yield the calls that take a subject, a name or the word that nothing was changed out of a text."""
    for node in ast.walk(tree):
        if isinstance(node, ast.comprehension) and IN_WORDS.search(ast.unparse(node.iter)):
            yield ast.unparse(node.iter)
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") in CUTS and node.args:
            text = ast.unparse(node.func.value)
            wanted = ast.unparse(node.args[0])
            is_message = MESSAGE.search(text) and (NAME.search(wanted) or wanted == "' '")
            if is_message or SUBJECT.search(wanted) or "UNCHANGED" in wanted:
                yield ast.unparse(node)
        elif isinstance(node, ast.Compare) and getattr(node.left, "id", "") == "UNCHANGED":
            is_field = ast.unparse(node.comparators[0]) == "remedies"
            if not is_field:
                yield ast.unparse(node)


def list_typed_subjects(tree):
    """Yield the errors whose subject is only the start of their text."""
    for node in ast.walk(tree):
        is_error = isinstance(node, ast.Call) and getattr(node.func, "id", "") in ERRORS and node.args
        if is_error and TYPED_SUBJECT.match(ast.unparse(node.args[0])):
            yield ast.unparse(node)


@pytest.fixture(scope="module")
def found(checkout):
    """What each of the three searches finds, with its file."""
    root = checkout / "kvmha"
    results = {list_searched: set(), list_cuts: set(), list_typed_subjects: set()}
    for path in (path.relative_to(root) for path in root.rglob("*.py")):
        if path.parts[0] not in READERS_OF_OTHERS:
            tree = ast.parse((root / path).read_bytes())
            for search, texts in results.items():
                texts.update((str(path), text) for text in search(tree))
    return results


def test_only_the_words_of_other_programs_are_searched(found):
    assert found[list_searched] == set(NO_MESSAGES)


def test_only_text_from_beyond_a_border_is_cut(found):
    assert found[list_cuts] == set(OTHER_CUTS)


def test_errors_have_their_subject_as_a_value(found):
    assert found[list_typed_subjects] == set()


def test_the_page_cuts_messages_only_where_it_is_listed(checkout):
    cuts = {
        (path.name, cut) for path in (checkout / "cockpit").glob("*.js") for cut in PAGE_CUT.findall(path.read_text())
    }
    assert cuts == set(PAGE_CUTS)


@pytest.mark.parametrize(
    ("source", "is_found"),
    [
        ('text.removeprefix(f"{name}: ")', True),
        ('text.startswith(f"{node}:")', True),
        ('text.replace(f"{guest}: ", "", 1)', True),
        ('text.partition(": ")', True),
        ('line.removeprefix("kvmha: ")', True),
        ('str(error).partition(" ")', True),
        ("guest.remark.startswith(guest.name)", True),
        ("{word for word in finding.message.split()}", True),
        ("UNCHANGED not in text", True),
        ('re.compile(f"; {UNCHANGED}")', True),
        ('path.startswith(f"{folder}/")', False),
        ('address.partition(":")', False),
        ("without_subject(name, error)", False),
    ],
)
def test_a_cut_is_found(source, is_found):
    assert any(list_cuts(ast.parse(source))) is is_found


@pytest.mark.parametrize(
    ("source", "is_found"),
    [
        ('UserError(f"{name}: is running")', True),
        ('SiteError(with_remedy(f"{guest.name}: is running", remedy))', True),
        ('UserError(about(name, "is running"))', False),
        ('UserError(f"no such node: {name}")', False),
    ],
)
def test_a_typed_subject_is_found(source, is_found):
    assert any(list_typed_subjects(ast.parse(source))) is is_found


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ('"not in the backup" not in note', ["not in the backup"]),
        ('line.startswith(("interface ", "/dev"))', ["interface "]),
        ("reason.startswith(DOUBT)", []),
    ],
)
def test_a_search_is_found(source, expected):
    assert list(list_searched(ast.parse(source))) == expected
