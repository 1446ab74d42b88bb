"""One CIB as text, tree and records."""

from __future__ import annotations

import weakref

import pytest

from kvmha.errors import UserError
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor


def cib_text(resource: str) -> str:
    primitive = f'<primitive id="{resource}" class="ocf" provider="kvmha" type="VirtualDomain"/>'
    return f"<cib><configuration><resources>{primitive}</resources></configuration></cib>"


def test_a_text_is_parsed_once_while_its_document_is_held():
    first = cib.load(cib_text("web1"))
    second = cib.load(cib_text("web2"))
    assert cib.load(cib_text("web1"), "another source") is first
    assert cib.parse(second.text) is second.records


def test_only_the_last_document_is_kept_beyond_its_use():
    first = weakref.ref(cib.load(cib_text("web1")))
    assert first() is not None
    cib.load(cib_text("web2"))
    assert first() is None


def test_an_edit_makes_another_document():
    before = cib.load(cib_text("web1"))
    after = before.edited(lambda root: editor.find_element(root, "web1").set("id", "db1"))
    assert [resource.id for resource in before.records.resources] == ["web1"]
    assert [resource.id for resource in after.records.resources] == ["db1"]
    assert after.records == cib.read_records(cib.parse_tree(after.text))


def test_a_tree_to_change_is_never_the_shared_one():
    document = cib.load(cib_text("web1"))
    for root in (document.copy_tree(), cib.parse_tree(document.text)):
        editor.remove(editor.find_element(root, "web1"))
    assert editor.find_element(document.root, "web1") is not None


def test_an_error_names_the_source():
    with pytest.raises(UserError, match=r"saved\.xml: not XML"):
        cib.load("<cib", "saved.xml")
