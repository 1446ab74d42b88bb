"""What guests' disks stand on: found by sysfs and mounts alone, without a look at a server that may be away."""

from __future__ import annotations

import pytest

from kvmha.cluster.state.host_storage import gather_guest_disks, read_definitions
from kvmha.host import CommandMissing
from kvmha.policy.hosts.host_facts import HostFacts
from kvmha.policy.hosts.node_facts import NodeFacts, parse_node_facts
from kvmha.record import plain
from kvmha.tools.block import multipathd
from kvmha.tools.linux import mountinfo
from tests.fakes import HANGS, FakeHost
from tests.unit.tools import storage_recordings as recorded

DEFINITION = "/etc/kvmha/guests/web1.xml"

XML = """<domain><name>web1</name><devices>
<disk type='{kind}' device='disk'><driver name='qemu' {policy}/><source {source}/><target dev='vda'/></disk>
<disk type='file' device='cdrom'><source file='/srv/vm/seed.iso'/><target dev='sda'/></disk>
</devices></domain>"""


def host_with(kind="file", source="file='/var/lib/web1.img'", policy=""):
    host = FakeHost()
    host.files = {
        "/proc/sys/kernel/hostname": b"n1\n",
        mountinfo.PATH: recorded.MOUNTS.encode(),
        DEFINITION: XML.format(kind=kind, source=source, policy=policy).encode(),
        "/var/lib/web1.img": b"",
    }
    host.links = {"/sys/dev/block/8:1": "../../devices/pci0000:00/0000:00:17.0/ata1/host0/block/sda/sda1"}
    return host


def disk_of(host):
    """Return the guest's disk, as another node reads it."""
    disks = gather_guest_disks(host, *read_definitions(host, [DEFINITION], {}))
    facts = parse_node_facts(plain(NodeFacts(node="n1", host=HostFacts(disks=disks))))
    (disk,) = facts.host.disks
    return disk


def add_iscsi(host, name="sdb", seconds="120"):
    host.links[f"/sys/class/block/{name}"] = recorded.ISCSI_LINK
    host.files |= {
        f"/sys/class/block/{name}/device/wwid": b"naa.600d1c8cec9e4882a55d99315005b858\n",
        "/sys/class/iscsi_session/session1/recovery_tmo": f"{seconds}\n".encode(),
        "/sys/class/iscsi_session/session1/targetname": b"iqn.2015-12.com.oracleiaas:1\n",
        "/sys/class/iscsi_connection/connection1:0/recv_tmo": b"5\n",
        "/sys/class/iscsi_connection/connection1:0/ping_tmo": b"5\n",
    }


def test_a_disk_of_the_host_itself_has_no_layers():
    disk = disk_of(host_with(policy="error_policy='stop'"))
    assert (disk.target, disk.layers, disk.why_unknown, disk.error_policy) == ("vda", (), "", "stop")


@pytest.mark.parametrize(("running", "policy"), [("", "enospace"), ("error_policy='stop'", "stop")])
def test_a_disk_without_an_error_policy_has_that_of_the_running_guest(running, policy):
    host = host_with()
    assert disk_of(host).error_policy == ""
    domain = host_with(policy=running).files[DEFINITION].replace(b"<domain>", b"<domain type='kvm'>")
    host.files["/run/libvirt/qemu/web1.xml"] = b"<domstatus>" + domain + b"</domstatus>"
    assert disk_of(host).error_policy == policy


@pytest.mark.parametrize(
    ("seconds", "wait_s", "is_endless"), [("120", 130, False), ("off", None, True), ("", None, False)]
)
def test_iscsi_waits_as_its_session_says_now(seconds, wait_s, is_endless):
    host = host_with("block", "dev='/dev/disk/by-id/scsi-3600d'")
    host.links["/dev/disk/by-id/scsi-3600d"] = "../../sdb"
    host.devices["/dev/sdb"] = (8, 16)
    host.links["/sys/dev/block/8:16"] = "../../devices/platform/host0/session1/target0:0:0/0:0:0:1/block/sdb"
    add_iscsi(host, seconds=seconds)
    (layer,) = disk_of(host).layers
    assert (layer.kind, layer.wait_s, layer.is_endless) == ("iscsi", wait_s, is_endless)
    assert (layer.name, layer.identity) == ("iqn.2015-12.com.oracleiaas:1", "naa.600d1c8cec9e4882a55d99315005b858")


@pytest.mark.parametrize(
    ("fast_fail", "setting", "wait_s"),
    [("5", "Fibre Channel fast_io_fail_tmo 5 s", 5), ("off", "Fibre Channel dev_loss_tmo 60 s", 60)],
)
def test_fibre_channel_waits_as_its_port_says(fast_fail, setting, wait_s):
    host = host_with("block", "dev='/dev/sdi'")
    host.devices["/dev/sdi"] = (8, 128)
    host.links |= {"/sys/dev/block/8:128": f"../{recorded.FC_LINK}", "/sys/class/block/sdi": recorded.FC_LINK}
    port = "/sys/class/fc_remote_ports/rport-4:0-22"
    host.files |= {
        f"{port}/fast_io_fail_tmo": f"{fast_fail}\n".encode(), f"{port}/dev_loss_tmo": b"60\n",
        f"{port}/port_name": b"0x500a098180ba5a64\n",
    }  # fmt: skip
    (layer,) = disk_of(host).layers
    assert (layer.kind, layer.name, layer.setting, layer.wait_s) == ("fc", "0x500a098180ba5a64", setting, wait_s)


def test_a_volume_on_multipath_has_both_layers():
    host = host_with("block", "dev='/dev/vg/web1'")
    host.links |= {
        "/dev/vg/web1": "../dm-7",
        "/sys/dev/block/253:7": "../../devices/virtual/block/dm-7",
        "/sys/class/block/dm-7/slaves/dm-3": "../../dm-3",
        "/sys/class/block/dm-3/slaves/sdb": "../../../../platform/host0/session1/target0:0:0/0:0:0:1/block/sdb",
    }
    host.devices["/dev/dm-7"] = (253, 7)
    host.files |= {
        "/sys/class/block/dm-7/dm/uuid": b"LVM-abc\n",
        "/sys/class/block/dm-3/dm/uuid": b"mpath-360050768029b8168e000000000006247\n",
    }
    add_iscsi(host, seconds="5")
    host.commands |= {multipathd.MAPS_ARGV: recorded.MAPS_OF_ISCSI, multipathd.CONFIG_ARGV: recorded.CONFIG}
    assert [(layer.kind, layer.wait_s) for layer in disk_of(host).layers] == [("multipath", 25), ("iscsi", 15)]
    host.commands[multipathd.MAPS_ARGV] = CommandMissing
    layer = disk_of(host).layers[0]
    assert (layer.wait_s, layer.is_endless, layer.setting) == (None, False, "multipathd is not installed")


def test_drbd_is_named_with_what_it_stands_on():
    host = host_with("block", "dev='/dev/drbd/by-res/r1/0'")
    host.links |= {
        "/dev/drbd/by-res/r1/0": "../../../drbd1",
        "/sys/dev/block/147:1": "../../devices/virtual/block/drbd1",
    }
    host.devices["/dev/drbd1"] = (147, 1)
    assert [(layer.kind, layer.name, layer.wait_s) for layer in disk_of(host).layers] == [("drbd", "drbd1", None)]


def test_a_file_system_on_a_partition_leads_to_its_disk():
    host = host_with(source="file='/data/web1.img'")
    host.files |= {"/data/web1.img": b"", "/sys/class/block/sdb1/partition": b"1\n"}
    host.links["/sys/dev/block/8:17"] = f"../../{recorded.ISCSI_LINK}/sdb1"
    host.links["/sys/class/block/sdb1"] = f"{recorded.ISCSI_LINK}/sdb1"
    add_iscsi(host)
    assert {layer.kind for layer in disk_of(host).layers} == {"iscsi"}


def test_nfs_is_known_by_its_mount_though_the_server_is_away():
    host = host_with(source="file='/var/lib/images/web1.img'")
    host.links["/var/lib/images"] = "/srv/My Guests"
    host.files["/srv/My Guests/web1.img"] = HANGS
    (layer,) = disk_of(host).layers
    assert (layer.kind, layer.name, layer.is_soft, layer.wait_s) == ("nfs", "dragon:/home/users", True, 180)
    assert host.now() == 1000.0


def test_hard_nfs_waits_for_ever():
    (layer,) = disk_of(host_with(source="file='/srv/vm/web1.img'")).layers
    assert (layer.is_soft, layer.is_endless, layer.identity) == (False, True, "export")


def test_a_definition_on_lost_storage_holds_up_nothing_else():
    host = host_with()
    host.files["/srv/vm/web2.xml"] = HANGS
    disks = gather_guest_disks(host, *read_definitions(host, ["/srv/vm/web2.xml", DEFINITION], {}))
    assert [(disk.definition, bool(disk.why_unknown)) for disk in disks] == [
        ("/srv/vm/web2.xml", True), (DEFINITION, False)
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("kind", "source", "said"),
    [
        pytest.param("network", "protocol='rbd' name='vm/web1'", "network disk rbd/vm/web1: this check", id="rbd"),
        pytest.param("file", "file='/var/lib/none.img'", "/var/lib/none.img: No such file", id="missing"),
    ],
)
def test_what_is_not_known_has_its_reason(kind, source, said):
    assert disk_of(host_with(kind, source)).why_unknown.startswith(said)


def test_a_ring_of_links_ends():
    host = host_with(source="file='/a/web1.img'")
    host.links |= {"/a": "/b", "/b": "/a"}
    assert disk_of(host).why_unknown


def host_with_device(name, **files):
    """Return a host whose guest is on that device; ``files`` are below /sys, as the kernel's source prints them."""
    host = host_with("block", f"dev='/dev/{name}'")
    host.devices[f"/dev/{name}"] = (259, 1)
    host.links["/sys/dev/block/259:1"] = f"../../devices/virtual/block/{name}"
    host.files |= {f"/sys/{path}": f"{text}\n".encode() for path, text in files.items()}
    return host


@pytest.mark.parametrize(
    ("controllers", "wait"),
    [
        ({".": ("pcie", "", "")}, None),
        ({".": ("tcp", "off", "600")}, (605, False)),
        ({"nvme1": ("tcp", "20", "600"), "nvme2": ("rdma", "30", "off")}, (35, False)),
        ({"nvme1": ("tcp", "20", "600"), "nvme2": ("fc", "off", "off")}, (None, True)),
        ({".": ("tcp", "", "")}, (None, False)),
    ],
)
def test_nvme_over_fabrics_waits_for_its_last_controller(controllers, wait):
    files = {
        f"class/block/nvme1n1/device/{controller}/{name}".replace("/./", "/"): text
        for controller, values in controllers.items()
        for name, text in zip(("transport", "fast_io_fail_tmo", "ctrl_loss_tmo", "kato"), (*values, "5"))
    }
    layers = disk_of(host_with_device("nvme1n1", **files)).layers
    assert [(layer.wait_s, layer.is_endless) for layer in layers] == ([wait] if wait else [])


@pytest.mark.parametrize(("options", "wait"), [("", (None, True)), (",osd_request_timeout=40", (40, False))])
def test_an_image_of_ceph_in_the_kernel_waits_for_ever_unless_it_is_told(options, wait):
    info = {"bus/rbd/devices/0/config_info": f"10.0.0.5:6789 name=admin,key=client.admin{options} vms web1 -"}
    (layer,) = disk_of(host_with_device("rbd0", **info)).layers
    assert (layer.wait_s, layer.is_endless) == wait


def test_another_disk_on_the_network_is_not_taken_for_a_local_one():
    (layer,) = disk_of(host_with_device("nbd0")).layers
    assert (layer.wait_s, layer.is_endless) == (None, False)
