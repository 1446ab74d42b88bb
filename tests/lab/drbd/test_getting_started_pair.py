"""The main way of getting started, typed into two bare nodes of Debian 13 with their own kernels: a guest on each.

The package is installed before they boot, as apt would take half an hour there; ../test_getting_started.py types that.
"""

from __future__ import annotations

import json
import re

import pytest

from kvmha.tools.drbd import events_argv, statistics
from tests.lab import invariants, typed_page
from tests.lab.drbd import getting_started
from tests.lab.drbd.counting_image import wait_for_writes, write_image
from tests.lab.drbd.pair import Pair
from tests.lab.drbd.recorder import find_qemus
from tests.lab.drbd.test_commands import AS_EXPORTER
from tests.lab.new_hosts import open_log, type_in

pytestmark = pytest.mark.covers("kvmha/features/apply/")


@pytest.fixture(scope="module")
def bare(request):
    with getting_started.bare_hosts(request) as lab:
        write_image(lab, "n1", has_first_boot=True)
        write_image(lab, "n2", has_first_boot=False)
        yield lab


@pytest.fixture(scope="module")
def page(pytestconfig):
    return getting_started.read_page(pytestconfig.rootpath)


@pytest.fixture(scope="module")
def type_text(bare, pytestconfig):
    """A function that types the commands of a text, and asserts that they print what it says."""
    with open_log(pytestconfig, "getting-started-pair") as log:

        def type_text(text):
            wrong = type_in(bare, text, log)
            assert not wrong, "\n".join(wrong)

        yield type_text


@pytest.fixture(scope="module")
def started(bare, page, type_text):
    """The pair after step 5, with web1 on n1, and web2 on n2."""
    getting_started.write_files(bare, page)
    type_text(typed_page.section(page, "3. Prepare the hosts"))
    type_text(typed_page.section(page, "4. Set up the cluster"))
    type_text(typed_page.section(page, "5. Create a guest"))
    fields = "memory=64M vcpu=1 disk=64M network=br0 image=debian-12.raw prefers=n2"
    type_text(f"    n2# kvmha guest create web2 {fields} --override")
    return Pair(bare, bare.host)


def test_getting_started_leads_to_a_guest_on_drbd_that_grows_survives_a_power_cut_and_migrates(
    started, page, type_text
):
    pair = started
    assert pair.run("n1", "sh", "-c", "cat /proc/$(pgrep -o qemu-system)/attr/current").out.endswith("(enforce)\n")
    columns = ("--noheadings", "--options", "chunk_size,zero,lv_profile,vg_tags", "vg0/pool")
    assert pair.run("n2", "lvs", *columns).out.split() == ["64.00k", "zero", "kvmha"]
    type_text("    n2# kvmha disk grow web1 vda +8M")
    pair.wait("the timer has chosen who survives a split", lambda: pair.run("n2", "kvmha", "survivor", ok=None).rc == 0)
    invariants.check_silence(pair.lab)
    wait_for_writes(pair, "n1", "web2")
    before = wait_for_writes(pair, "n1", "web1")
    invariants.check_bystanders(pair.lab)
    assert pair.lab.story.processes.keys() == {"web1", "web2"}
    assert_fits_a_screen(pair.run("n1", "env", "COLUMNS=80", "kvmha", "status", ok=(0, 1), timeout=300).out)

    type_text(typed_page.section(page, "6. Cut the power"))
    invariants.check_recovery(pair.lab)
    assert_went_on(pair, "n2", "web1", before)
    assert_grown(pair, "n2")
    invariants.check_bystanders(pair.lab)

    type_text("    n1# kvmha drbd sync web1-vda")
    resources = json.loads(pair.run("n1", "kvmha", "drbd", "status", "--json").out)["resources"]
    assert [(each["level"], each["side"]["role"]) for each in resources] == [("well", "Secondary")] * 2
    for listed in statistics.parse(pair.run("n1", *AS_EXPORTER, *events_argv(statistics=True)).out):
        assert sorted(each.resource for each in listed) == ["web1-vda", "web2-vda"]
    pair.settled()
    pair.run("n1", "virsh", "domcapabilities")
    moved = json.loads(pair.run("n2", "kvmha", "migrate", "web1", "n1", "--json", timeout=900).out)
    assert (moved["result"], moved["is_cold"], pair.settled()["web1"]) == ("moved", False, ("n1",))
    assert_went_on(pair, "n1", "web1", before)
    assert_grown(pair, "n1")
    assert pair.run("n2", "drbdadm", "role", "web1-vda").out == "Secondary/Primary\n"
    assert wait_for_writes(pair, "n1", "web2").boots == 1
    assert pair.new_denials() == []


@pytest.mark.slow(rare="real DRBD disconnects below running guests")
def test_the_replication_gets_a_new_address_without_a_fencing_or_a_frozen_write(started):
    pair = started
    guests = ("web1", "web2")
    old, new, begin = "10.77.1.12", "10.77.1.22", "the addresses change"
    processes = {guest: find_qemus(pair, guest) for guest in guests}
    boots = {node: pair.lab.leader(node) for node in pair.nodes}
    for node in pair.nodes:
        pair.run(node, "sh", "-c", f"echo {begin} >/dev/kmsg")
    pair.run("n2", "ip", "address", "add", f"{new}/24", "dev", "eth1")
    pair.run("n1", "sed", "-i", f"s/{old}/{new}/", "/root/cluster.yaml")

    said = pair.run("n1", "kvmha", "cluster", "apply", "/root/cluster.yaml", timeout=900).out
    assert said.count("connect the replicas of ") == len(guests)
    for node in pair.nodes:
        assert pair.run(node, "drbdsetup", "show").out.count(f" {new}:") == len(guests)
        assert pair.run(node, "cat", "/proc/drbd").out.count("ds:UpToDate/UpToDate") == len(guests)
        for guest in guests:
            wait_for_writes(pair, node, guest)
    log = "".join(pair.run(node, "dmesg").out.partition(begin)[2] for node in pair.nodes)
    assert "pdsk( UpToDate -> Outdated )" in log
    assert (" fence-peer" in log, "susp( 0 -> 1" in log) == (False, False), log
    assert {guest: find_qemus(pair, guest) for guest in guests} == processes
    assert ({node: pair.lab.leader(node) for node in pair.nodes}, pair.constraints()) == (boots, [])
    invariants.check_recovery(pair.lab)


@pytest.mark.slow(rare="the manual's way out changes only with the files of DRBD")
def test_a_guest_on_drbd_is_left_to_libvirt_and_writes_without_its_peer(started, type_text, pytestconfig):
    pair = started
    (node,) = pair.places("web1")
    before = wait_for_writes(pair, node, "web1")
    # These guests do not hear their power button.
    type_text("    n1# kvmha guest stop --force web1 web2")
    type_text(typed_page.section((pytestconfig.rootpath / "docs/maintenance.md").read_text(), "To libvirt alone"))
    assert_went_on(pair, "n1", "web1", before)
    pair.run("n2", "drbdadm", "down", "all")
    alone = wait_for_writes(pair, "n1", "web1")
    pair.wait("web1 writes on", lambda: wait_for_writes(pair, "n1", "web1").now > alone.now)


def assert_fits_a_screen(status):
    """Assert that the status would fit 80 by 24 with proven fencing, and without the warnings of a slow node."""
    assert not re.search(r"(?m)^\S.*  well  .*\n +\S", status), status
    assert max(map(len, status.splitlines())) <= 80, status
    lines = [line for line in status.splitlines()[1:] if not re.match(r" |.*  (reduced|unknown)  ", line)]
    # The head and the line of fencing.
    assert len(lines) + 2 <= 24, status


def assert_went_on(pair, node, guest, before):
    """Assert that a guest writes on this node alone, and has booted once since a count, with all that it had then."""
    assert list(find_qemus(pair, guest)) == [node]
    count = wait_for_writes(pair, node, guest)
    assert count.boots == before.boots + 1
    # The last write may not have been acknowledged.
    assert count.at_boot >= before.now - 1


def assert_grown(pair, node):
    (device,) = re.findall(r"/dev/drbd\d+", pair.run(node, "virsh", "--quiet", "domblklist", "web1").out)
    assert pair.run(node, "blockdev", "--getsize64", device).out == f"{(8 << 30) + (8 << 20)}\n"
