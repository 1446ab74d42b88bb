"""No code looks for words in a message of kvmha: whoever rewords the message would not know.

Within a process a value says it. Where only text arrives, as in an exit reason, writer and reader share a constant.
"""

from __future__ import annotations

import ast
import re

import pytest

SEARCHES = {"startswith", "endswith", "removeprefix", "removesuffix", "partition", "rpartition", "replace", "find"}

WORDS = re.compile(r"[a-z] [a-z]|^ [a-z]{3}|[a-z]{3} $")

READERS_OF_OTHERS = ("tools", "lab")

NO_MESSAGES = {
    ("alert/pacemaker_alert.py", "Operation on "): "Pacemaker's",
    ("features/apply/corosync_items.py", "link "): "the name of a section",
    ("features/apply/host_files.py", " name "): "a key in a script's output",
    ("features/apply/new_thin_pools.py", "empty "): "a key in a script's output",
    ("features/apply/new_thin_pools.py", "warning "): "a key in a script's output",
    ("cluster/state/constraint_trial.py", "<lrm_resource "): "XML",
    ("actions/images/node_copies.py", "invalid choice"): "argparse's",
    ("features/imports/sources.py", "does not exist"): "Proxmox's",
    ("actions/backup_store/repository.py", "export "): "a shell's",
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


def test_only_the_words_of_other_programs_are_searched(checkout):
    root = checkout / "kvmha"
    paths = (path.relative_to(root) for path in root.rglob("*.py"))
    searched = {
        (str(path), text)
        for path in paths
        if path.parts[0] not in READERS_OF_OTHERS
        for text in list_searched(ast.parse((root / path).read_bytes()))
    }
    assert searched == set(NO_MESSAGES)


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
