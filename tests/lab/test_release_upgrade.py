"""The page "From Debian 12 to 13", typed into a pair of containers while its guests run."""

from __future__ import annotations

import os
import re

import pytest

from kvmha.host import Host
from kvmha.lab.plan import make_plan
from kvmha.tools.systemd.systemctl import BOOT_MARK
from tests.lab import next_release, typed_page
from tests.lab.conftest import LAB, Cluster
from tests.lab.new_hosts import open_log
from tests.lab.story_lab import LONG_TOKEN_MS, StoryLab

pytestmark = [
    pytest.mark.slow(rare="a new release of Debian"),
    pytest.mark.timeout(3600),
    pytest.mark.alone,
    pytest.mark.covers("packaging/"),
]

TWO_CORES = "web2"
REBOOT = "       n2# reboot\n"


@pytest.fixture
def pair(request):
    """Two nodes of Debian 12 that can get the packages of 13. One of their guests has two cores."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    plan = make_plan(f"release-{os.getpid()}", nodes=2, suite=next_release.OLD)
    guests = tuple(guest.replace(cores=2) if guest.name == TWO_CORES else guest for guest in plan.guests)
    lab = StoryLab(Host(), plan.replace(guests=guests, token_ms=LONG_TOKEN_MS))
    next_release.ensure_archive(lab.host)
    before = request.session.stash.get(LAB, None)
    request.session.stash[LAB] = lab
    try:
        lab.up(lambda _phase, _text: None)
        with next_release.offered(lab):
            yield Cluster(lab, lab.host)
    finally:
        lab.down()
        request.session.stash[LAB] = before


def read_boots(pair):
    """Return the boot of each guest, once all answer."""
    return {guest: pair.wait(f"{guest} answers", lambda guest=guest: pair.boot_id(guest)) for guest in pair.guests}


def upgrade(pair, node, steps, log):
    """Type the steps for one host, and wait where the reader does."""
    before, reboot, after = steps.partition(REBOOT)
    assert reboot
    boot = pair.run(node, *BOOT_MARK).out
    assert typed_page.type_in(pair.lab, before.replace("n2", node), log) == []
    # The shell may end with its host.
    typed_page.type_in(pair.lab, reboot.replace("n2", node), log)
    other = next(name for name in pair.nodes if name != node)
    pair.wait(f"{node} joins", lambda: pair.status(other).node(node).is_online, limit=600)
    pair.lab.wait_booted(node)
    assert pair.run(node, *BOOT_MARK).out != boot
    pair.settled(other)
    assert typed_page.type_in(pair.lab, after.replace("n2", node), log) == []
    assert f"VERSION_CODENAME={next_release.NEW}" in pair.run(node, "cat", "/etc/os-release").out


def test_a_pair_becomes_one_of_debian_13_and_only_the_guests_restart_that_the_page_names(pair, checkout, request):
    page = (checkout / "docs/debian-13.md").read_text()
    boots = read_boots(pair)
    ((_, listing, _),) = typed_page.commands(typed_page.section(page, "Which guests restart"))
    listed = "".join(pair.run(node, "bash", "-c", listing).out for node in pair.nodes)
    named = re.findall(r"<name>(.*)</name>", listed)
    assert named == [TWO_CORES]
    steps = typed_page.section(page, "Each host")
    with open_log(request.config, "debian-12-to-13") as log:
        upgrade(pair, "n2", steps, log)
        assert "2.1.5" in pair.run("n2", "crm_attribute", "--name", "dc-version", "--query").out
        refused = pair.run("n1", "kvmha", "drain", "n1", ok=(2,), timeout=300).err
        assert re.findall(r"(web\d): no node can take it: .*feature ht", refused) == named
        assert read_boots(pair) == boots
        upgrade(pair, "n1", steps, log)
    assert pair.is_well()
    upgraded = read_boots(pair)
    assert [guest for guest in pair.guests if upgraded[guest] != boots[guest]] == named
    pair.run("n2", "kvmha", "drain", "n2", timeout=600)
    assert read_boots(pair) == upgraded
    assert pair.list_failed() == []
    assert "reboot" not in pair.run("n1", "stonith_admin", "--history", "*").out
