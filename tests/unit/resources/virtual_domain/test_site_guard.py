"""A start of a guest that a second site has taken."""

from __future__ import annotations

from xml.sax.saxutils import quoteattr

import pytest

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.policy.sites.site_switch import Absence, Taken, Watch
from kvmha.store import blocks
from kvmha.store.files import SITE_WATCH
from tests.unit.resources.virtual_domain.calls import CONFIG, OTHER, UUID, call, reason

QUERY = ("cibadmin", "--query", "--xpath", f"//cluster_property_set[@id='{blocks.ABSENCES.place}']")

pytestmark = pytest.mark.usefixtures("libvirt", "config")


def take(host, name="web1", uuid=UUID):
    watch = Watch(home="demo", standby="lyon", taken=(Taken(guest=name, uuid=uuid, turn=7),))
    host.write(SITE_WATCH.path, SITE_WATCH.render(watch))


def recorded(**fields):
    pair = f"<nvpair name='{blocks.ABSENCES.name}{UUID}' value={quoteattr(blocks.ABSENCES.render(Absence(**fields)))}/>"
    return f"<cluster_property_set>{pair}</cluster_property_set>"


@pytest.mark.parametrize(
    "answer",
    [(105, "", ""), recorded(turn=7, is_away=True), recorded(turn=6), CommandTimeout, "<"],
    ids=["unknown", "away", "back from an earlier switch", "silent", "garbled"],
)
@pytest.mark.parametrize("name", ["web1", "before-its-renaming"])
def test_it_does_not_boot_and_the_stop_after_that_succeeds(host, capfd, answer, name):
    take(host, name)
    host.commands[QUERY] = answer
    assert call(host, "start", {"config": CONFIG}) == codes.ERR_GENERIC
    assert f"web1: lyon has taken it (kvmha site back {name} there" in reason(capfd)
    assert not host.processes
    assert call(host, "stop", {"config": CONFIG}) == codes.SUCCESS


def test_an_answer_from_before_its_return_does_not_count(host):
    take(host)
    host.commands[QUERY] = recorded(turn=7)
    assert call(host, "start", {"config": CONFIG}) == codes.SUCCESS


def test_another_guest_of_that_name_starts(host):
    take(host, uuid=OTHER)
    assert call(host, "start", {"config": CONFIG}) == codes.SUCCESS


def test_a_damaged_file_keeps_no_guest_down(host):
    host.write(SITE_WATCH.path, "{")
    assert call(host, "start", {"config": CONFIG}) == codes.SUCCESS
