"""The main way of getting started, typed into two bare nodes with kernels of their own: a guest on DRBD.

The package is installed before they boot, as apt would take half an hour there; ../test_getting_started.py types that.
"""

from __future__ import annotations

import json
import os
import re

import pytest

from kvmha.host import Host
from kvmha.lab import image, uml
from kvmha.lab.plan import UML, make_plan
from kvmha.lab.uml_cluster_setup import PROBE_QEMU
from kvmha.tools.drbd import events_argv, statistics
from tests.lab import new_hosts, typed_page
from tests.lab.drbd.pair import Pair
from tests.lab.drbd.test_commands import AS_EXPORTER
from tests.lab.fresh_cluster import newest
from tests.lab.new_hosts import open_log, type_in
from tests.lab.story_lab import StoryLab

SLOW_HOSTS = """\
timing: {token: 5000, patience: 3}
migration: {bandwidth: 1}
hosts: {firewall: false}
properties: {stonith-timeout: 180s}
"""
"""What the lab says of such nodes elsewhere too (kvmha.lab.cluster_setup), and time for a fence agent whose every
question takes seconds: else status has a line for the rule fencing-timeout."""

# What udev and dmeventd do on a real host.
AS_A_REAL_HOST = """\
set -e
cat >/etc/systemd/system/lab-volumes.service <<END
[Unit]
Before=pacemaker.service
[Service]
Type=oneshot
ExecStart=modprobe dm-thin-pool
ExecStart=vgchange --activate y
[Install]
WantedBy=multi-user.target
END
ln -s ../lab-volumes.service /etc/systemd/system/multi-user.target.wants/
modprobe dm-thin-pool
echo 'activation { monitoring = 0 }' >/etc/lvm/lvmlocal.conf
"""


@pytest.fixture(scope="module")
def bare(request):
    """Two nodes with the package, an empty disk, and no cluster."""
    host = Host()
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    if reason := uml.uml_error(host, image.ensure_image(host, "bookworm", lambda _phase, _text: None)):
        pytest.skip(reason)
    lab = StoryLab(host, make_plan(f"first-{os.getpid()}", nodes=2, kernel=UML))
    with new_hosts.brought_up(request, lab, newest(request.config.rootpath)):
        for node in ("n1", "n2"):
            lab.run(node, "sh", "-c", AS_A_REAL_HOST, timeout=300)
            lab.run(node, *PROBE_QEMU, timeout=60)
        yield lab


def test_getting_started_leads_to_a_guest_on_drbd_that_grows_survives_a_power_cut_and_migrates(bare, checkout, request):
    page = (checkout / "docs/getting-started.md").read_text()
    page = re.sub(r"/dev/disk/by-id/[\w-]+", "/dev/ubdb", page)
    # The lab's image has no placeholder.
    page = re.sub(r"    remove the cluster of one host.*\n", "", page)
    # A migration reads all memory, and here each page of a process counts against the machine's vm.max_map_count.
    page = page.replace("memory=512M", "memory=64M")
    files = typed_page.files(page)
    files["cluster.yaml"] = files["cluster.yaml"].replace("link: 1}", "link: 1, ping_timeout: 30}") + SLOW_HOSTS
    for name, content in files.items():
        bare.write_file("n1", f"/root/{name}", content)

    pair = Pair(bare, bare.host)
    with open_log(request.config, "getting-started-pair") as log:

        def type_section(title):
            assert type_in(bare, typed_page.section(page, title), log) == []

        def type_line(line):
            assert type_in(bare, f"    {line}", log) == []

        type_section("3. Prepare the hosts")
        type_section("4. Set up the cluster")
        columns = ("--noheadings", "--options", "chunk_size,zero,lv_profile,vg_tags", "vg0/pool")
        assert pair.run("n2", "lvs", *columns).out.split() == ["64.00k", "zero", "kvmha"]
        type_line("every# systemctl is-active kvmha-survivor.timer && systemctl stop kvmha-survivor.timer")
        type_section("5. Create a guest")
        type_line("n2# kvmha disk grow web1 vda +8M")
        # As the timer would, and as the status then asks.
        type_line("n1# kvmha survivor --apply")
        type_section("6. Cut the power")
        assert pair.settled()["web1"] == ("n2",)
        assert_disk(pair, "n2")

        type_line("n1# kvmha drbd sync web1-vda")
        (resource,) = json.loads(pair.run("n1", "kvmha", "drbd", "status", "--json").out)["resources"]
        assert (resource["level"], resource["side"]["role"]) == ("well", "Secondary")
        volumes, peers = statistics.parse(pair.run("n1", *AS_EXPORTER, *events_argv(statistics=True)).out)
        assert [volume.resource for volume in volumes] == [peer.resource for peer in peers] == ["web1-vda"]
        moved = json.loads(pair.run("n2", "kvmha", "migrate", "web1", "n1", "--json", timeout=900).out)
        assert (moved["result"], moved["is_cold"], pair.settled()["web1"]) == ("moved", False, ("n1",))
        assert_disk(pair, "n1")
        assert pair.run("n2", "drbdadm", "role", "web1-vda").out == "Secondary/Primary\n"
    assert pair.new_denials() == []


def assert_disk(pair, node):
    """Assert that the guest's disk on a node has what was written at its first boot, and the size it has grown to."""
    (device,) = re.findall(r"/dev/drbd\d+", pair.run(node, "virsh", "--quiet", "domblklist", "web1").out)
    # Without this byte the guest switches itself off.
    byte = pair.run(node, "sh", "-c", 'dd if="$0" bs=4096 count=1 iflag=direct | od -An -j496 -N1 -tu1', device)
    assert byte.out.split() == ["1"]
    assert pair.run(node, "blockdev", "--getsize64", device).out == f"{(8 << 30) + (8 << 20)}\n"
