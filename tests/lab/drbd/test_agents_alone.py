"""A pair with kvmha-agents alone, and the resources that the manual's pcs commands make."""

from __future__ import annotations

import os
import re

import pytest

from kvmha.cluster.description import cluster_yaml, render
from kvmha.host import Host
from kvmha.lab import bmc, cluster_setup, image, kvmha_package, overlay, uml, uml_cluster_setup
from kvmha.lab.plan import UML, make_plan
from tests.lab import image_shell, invariants, new_hosts
from tests.lab.drbd.counting_image import wait_for_writes, write_image
from tests.lab.drbd.getting_started import SUITE
from tests.lab.drbd.pair import Pair
from tests.lab.drbd.recorder import find_qemus
from tests.lab.drbd.test_getting_started_pair import assert_went_on
from tests.lab.story_lab import StoryLab

pytestmark = [pytest.mark.slow(rare="a cluster without the package kvmha"), pytest.mark.covers("packaging/")]

PCS_COMMAND = re.compile(r"^    pcs (?:resource (?:create|update)|constraint) (?:.*\\\n)*.*", re.MULTILINE)

REPLICAS = """\
drbd:
  - {name: r1, minor: 1, disk: /dev/mapper/r1, port: 7789}
  - {name: r0, minor: 0, disk: /dev/mapper/r0, port: 7788}
"""

TWO_DISKS = """\
[Service]
ExecStart=
ExecStart=dmsetup create r1 --table "0 32768 linear /dev/ubdb 0"
ExecStart=dmsetup create r0 --table "0 32768 linear /dev/ubdb 32768"
ExecStart=mkdir /dev/vg0
ExecStart=ln -s /dev/mapper/r1 /dev/vg0/web1-vda
"""

GUEST = """\
<domain type='qemu'>
  <name>web1</name>
  <uuid>7e9ea09a-d266-52da-940f-08ea13c3f3a8</uuid>
  <memory unit='MiB'>32</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <features><acpi/><apic/><tcg><tb-cache unit='MiB'>32</tb-cache></tcg></features>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none'/><source dev='/dev/drbd1'/><target dev='vda' bus='virtio'/>
    </disk>
    <memballoon model='none'/>
  </devices>
</domain>
"""


def list_commands(checkout, plan):
    """Return the manual's commands with the lab's address and patience, and what each cluster needs beside them."""
    text = "".join((checkout / f"docs/{page}.md").read_text() for page in ("virtual-domain", "floating-ip", "drbd"))
    text = text.replace("192.0.2.100", plan.floating_ip)
    text = re.sub(r"(?<= timeout=)\d+", lambda found: str(int(found[0]) * cluster_setup.OWN_KERNEL_FACTOR), text)
    options = " ".join(f"{name}={value}" for name, value in bmc.FENCING_OPTIONS.items())
    fencing = [
        f"pcs stonith create fence-{node.name} fence_ipmilan ip={node.bmc} {options} pcmk_host_list={node.name} "
        "pcmk_reboot_action=off op start timeout=120s op monitor interval=1h timeout=120s"
        for node in plan.nodes
    ]
    return [
        *fencing,
        "pcs property set load-threshold=1000%",
        "pcs resource defaults update resource-stickiness=100",
        *PCS_COMMAND.findall(text),
        "pcs constraint colocation add vip with Promoted drbd-r0-clone",
        "pcs constraint order promote drbd-r0-clone then start vip",
    ]


def type_commands(commands, ground, package, folder):
    """Return the CIB that the commands make, typed beside the nodes: on their kernels each would take a minute."""
    overlay.install_package(Host(), ground, str(folder), package)
    script = ("cibadmin --empty >/cib.xml", 'pcs() { command pcs -f /cib.xml "$@" >&2; }', *commands, "cat /cib.xml")
    return image_shell.run_script(f"{folder}/upper:{ground.root}", folder, "\n".join(script))


def form_cluster(lab, configuration):
    """Set up corosync, libvirt and DRBD as in any lab, with the guest's image on r1, and load the configuration."""
    text = cluster_setup.describe_cluster(lab.plan).partition("drbd:\n")[0] + REPLICAS
    description = cluster_yaml.parse(text, "cluster.yaml")
    files = {**render.render(description), "cib.xml": configuration}
    cluster_setup.prepare_nodes(lab, files)
    for node in ("n1", "n2"):
        lab.write_file(node, f"/etc/systemd/system/{uml_cluster_setup.UNIT}.d/two.conf", TWO_DISKS)
        lab.write_file(node, "/etc/kvmha/guests/web1.xml", GUEST)
        write_image(lab, node, has_first_boot=False)
        lab.run(node, "dd", "if=/root/debian-12.raw", "of=/dev/ubdb", "bs=1M", "conv=fsync", timeout=60)
    uml_cluster_setup.form_cluster(lab, description, files, lambda _phase, _text: None)


@pytest.fixture
def alone(request, checkout, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    host = Host()
    ground = image.ensure_image(host, SUITE, lambda _phase, _text: None)
    if reason := uml.uml_error(host, ground):
        pytest.skip(reason)
    lab = StoryLab(host, make_plan(f"alone-{os.getpid()}", nodes=2, suite=SUITE, kernel=UML))
    agents, _ = kvmha_package.with_agents(kvmha_package.find_package(None))
    configuration = type_commands(list_commands(checkout, lab.plan), ground, agents, tmp_path)
    with new_hosts.brought_up(request, lab, agents):
        form_cluster(lab, configuration)
        yield Pair(lab, host)


def migrate(pair):
    """Migrate the guest to the other node, and assert that it goes on writing without a boot."""
    (source,) = find_qemus(pair, "web1")
    (target,) = set(pair.nodes) - {source}
    before = wait_for_writes(pair, target, "web1")
    pair.run(source, "pcs", "resource", "move-with-constraint", "web1", target, timeout=300)
    assert pair.settled()["web1"] == (target,)
    pair.run(source, "pcs", "resource", "clear", "web1", timeout=300)
    assert list(find_qemus(pair, "web1")) == [target]
    assert pair.primaries("r1") == (target,)
    assert wait_for_writes(pair, source, "web1").boots == before.boots


def has_address(pair, node):
    return f" {pair.plan.floating_ip}/24" in pair.run(node, "ip", "-brief", "address").out


def test_a_guest_migrates_live_and_fails_over_with_an_address_and_a_promoted_replica(alone):
    pair = alone
    assert pair.run("n1", "find", "/usr/bin", "/usr/lib/systemd/system", "-maxdepth", "1", "-name", "kvmha*").out == ""
    pair.wait("the guest and the address run", lambda: pair.places("web1") and pair.places("vip"))
    (lost,) = pair.settled()["vip"]
    (survivor,) = set(pair.nodes) - {lost}
    assert pair.primaries("r0") == (lost,)
    assert not has_address(pair, survivor)

    migrate(pair)
    if pair.places("web1") != (lost,):
        migrate(pair)
    assert pair.list_failed() == []

    pair.run(lost, "sh", "-c", "echo written | dd of=/dev/drbd0 conv=fsync && sync")
    before = wait_for_writes(pair, lost, "web1")
    pair.lab.power(lost, "off")
    pair.wait("the guest and the address fail over", lambda: pair.places("web1") == pair.places("vip") == (survivor,))
    assert has_address(pair, survivor)
    assert pair.replica(survivor, "r0").role == "Primary"
    assert pair.run(survivor, "head", "--bytes=7", "/dev/drbd0").out == "written"

    pair.back(lost)
    invariants.check_recovery(pair.lab)
    assert_went_on(pair, survivor, "web1", before)
    assert not has_address(pair, lost)
    pair.run(lost, "bash", "-c", f": </dev/tcp/{pair.plan.floating_ip}/22")
    assert pair.list_failed() == []
    assert pair.new_denials() == []
    for node in pair.nodes:
        journal = pair.run(node, "journalctl", "--output=cat").out
        assert re.findall(r".*(?:No module named|ImportError|Traceback|cannot start kvmha).*", journal) == []
