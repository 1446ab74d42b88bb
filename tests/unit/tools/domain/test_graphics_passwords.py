"""The passwords of displays: out of the definition that all may read, and back before a start."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from kvmha.tools.domain.editor import respell
from kvmha.tools.domain.graphics_passwords import put_back, take_out

XML = """<?xml version='1.0' encoding='ISO-8859-1'?>
<!-- für Anna: <graphics type='vnc' passwd='old'/> -->
<domain type='kvm'>
  <name>web1</name>
  <description>  passwd='no password'  </description>
  <devices>
    <graphics type='vnc' keymap=" passwd='x' "
              {vnc}port='-1' autoport="yes"><listen type='address' address='127.0.0.1'/></graphics>
    <graphics type="spice"{spice}/>   <!-- kept -->
  </devices>
</domain>
"""
WITH = XML.format(vnc="passwd = 'a&lt;b&amp;\"ü'  ", spice=' passwd="s3cret"')


def passwords_in(xml):
    root = ElementTree.fromstring(xml)
    return {display.get("type"): display.get("passwd") for display in root.iter("graphics")}


def test_passwords_are_taken_out_and_the_rest_stays_as_it_was():
    xml, passwords = take_out(WITH)
    assert passwords == {"vnc": 'a<b&"ü', "spice": "s3cret"}
    assert xml == respell(XML.format(vnc="", spice=""))
    assert "<!-- für Anna: <graphics type='vnc' passwd='old'/> -->" in xml
    assert passwords_in(xml) == {"vnc": None, "spice": None}


def test_passwords_are_put_back_into_their_displays():
    xml, passwords = take_out(WITH)
    whole = put_back(xml, passwords)
    assert passwords_in(whole) == passwords
    assert take_out(whole) == (xml, passwords)


def test_a_definition_without_passwords_stays_as_it_is():
    xml, _passwords = take_out(WITH)
    assert take_out(xml) == (xml, {})
    assert put_back(xml, {}) == xml
    assert put_back("<domain><name>web1</name></domain>", {"vnc": "x"}) == "<domain><name>web1</name></domain>"


def test_an_empty_password_locks_a_display_and_is_kept():
    xml, passwords = take_out("<domain><devices><graphics type='vnc' passwd=''/></devices></domain>")
    assert passwords == {"vnc": ""}
    assert 'passwd=""' in put_back(xml, passwords)


def test_a_password_that_the_definition_has_itself_counts():
    xml = "<domain><devices><graphics type='vnc' passwd='new'/></devices></domain>"
    assert put_back(xml, {"vnc": "old"}) == xml


@pytest.mark.parametrize("second", ["two", "one"])
def test_of_two_displays_of_one_type_no_password_stays_in_the_text(second):
    display = "<graphics type='vnc' passwd='{}'/>"
    xml, passwords = take_out(f"<domain><devices>{display.format('one')}{display.format(second)}</devices></domain>")
    assert xml == '<domain><devices><graphics type="vnc"/><graphics type="vnc"/></devices></domain>'
    assert passwords == {"vnc": "one"}
    assert put_back(xml, passwords).count('passwd="one"') == 2
