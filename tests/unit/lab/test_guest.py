"""The definition of the lab's guest: what it has by itself, and what a test may give it."""

from __future__ import annotations

from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from kvmha.lab.guest import AGENT_CHANNEL, INIT, domain_xml, has_whole_kvm
from kvmha.lab.plan import make_plan


def devices(**wishes):
    text = domain_xml(make_plan("a").guests[0], suite="bookworm", kvm=False, **wishes)
    return ElementTree.fromstring(text).find("devices")


def test_a_guest_has_neither_a_disk_nor_an_agents_channel_by_itself():
    assert devices().find("channel") is None
    assert devices().find("disk") is None


def test_a_guest_with_an_agent_has_the_channel_by_which_its_init_knows_to_start_it():
    assert devices(has_agent=True).find("channel/target").get("name") == AGENT_CHANNEL
    assert AGENT_CHANNEL in INIT


def test_its_disk_names_no_error_policy_as_those_of_users_do_not():
    disk = devices(disk="/srv/a.img").find("disk")
    assert (disk.find("source").get("file"), disk.find("driver").get("error_policy")) == ("/srv/a.img", None)


@pytest.mark.parametrize(
    ("has_device", "flags", "is_whole"),
    [(True, "fpu vmx", True), (True, "svm lm", True), (True, "fpu hypervisor", False), (False, "vmx", False)],
)
def test_kvm_is_tried_only_on_the_processors_own_virtualisation(has_device, flags, is_whole):
    host = SimpleNamespace(exists=lambda _path: has_device, read=lambda _path: f"flags\t\t: {flags}\n")
    assert has_whole_kvm(host) == is_whole
