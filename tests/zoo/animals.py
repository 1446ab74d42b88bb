"""The guests of the zoo: what each needs, how its disks are read without kvmha, and what is refused for it.

Their definitions are in guests/, in the forms of the tools that people make guests with. The table in docs/guests.md
is made from this module.
"""

from __future__ import annotations

import textwrap
from pathlib import Path

from kvmha.record import Record

FOLDER = "/srv/zoo"

OPERATIONS = (
    "add", "set", "edit", "undo", "start", "migrate", "failover", "backup", "prove", "guest try", "rehearse",
    "backup stopped", "restore", "restore new", "export", "stop", "restart", "console", "snapshot", "clone", "disk add",
    "disk grow", "disk move", "disk remove", "wait", "rename", "restore all", "cdrom", "nic", "import", "remove",
)  # fmt: skip
"""The columns, in the order in which a guest goes through them. Each has its method in keeper.py."""

NAMED_LATER = ("snapshot",)
"""Where a refusal comes only from the operation itself, and not from kvmha guest add too."""

POOLS = f"pools: [{{name: nas, folder: {FOLDER}/nas}}]\n"

NO_SNAPSHOT = "is not a raw disk on DRBD, a qcow2 image or an RBD image"

SAME_STICK = "the device fffe:ea60"

ENCRYPTED = {
    "clone": "libvirt encrypts it, and would not encrypt the copy",
    "disk move": "vda is encrypted, and its copy would not be",
}

OWN_USB = "[ -e /sys/bus/zoo ] || { mount -t tmpfs none /sys/bus; mkdir -p /sys/bus/zoo /sys/bus/usb/devices; }"
"""libvirt needs a USB bus also for a stick that may be missing, and is not to see the machine's."""

SECRET = "--object secret,id=key,file=passphrase"

DEFINE_SECRET = """\
echo "<secret private='yes'><uuid>{uuid}</uuid>{usage}</secret>" | virsh -q secret-define /dev/stdin
virsh -q secret-set-value {uuid} --file {file}
"""

OPEN_VSWITCH = """\
mkdir -p /run/openvswitch
ovsdb-tool create /run/openvswitch/conf.db
ovsdb-server /run/openvswitch/conf.db --remote=punix:/run/openvswitch/db.sock --pidfile --detach >/dev/null 2>&1
ovs-vsctl --no-wait init
/usr/lib/openvswitch-switch/ovs-vswitchd --pidfile --detach >/dev/null 2>&1
ovs-vsctl add-br ovs0 -- set bridge ovs0 datapath_type=netdev
"""

# The firmware's shell runs startup.nsh. It writes to its own file system, which ends before the second MiB does.
UEFI_DISK = """\
mkdir fat
printf ':again\\r\\necho x > fs0:\\\\x\\r\\nstall 500000\\r\\ngoto again\\r\\n' > fat/startup.nsh
qemu-img convert -O qcow2 fat:floppy:fat uefi.qcow2
qemu-img resize -q uefi.qcow2 8M
"""


class Animal(Record):
    """One guest. Its scripts run in FOLDER, where boot.raw is a disk of 8 MiB whose boot sector writes to it."""

    name: str
    title: str
    disks: dict[str, str]
    """By target, the arguments with which qemu-img reads what the guest sees."""
    make: str
    """What makes its disks, once."""
    marks: tuple[str, ...] = ()
    """Paths of what its running definition must have."""
    own_marks: tuple[str, ...] = ()
    """Those that a clone must not have."""
    disk_marks: tuple[str, ...] = ()
    """Those that a copy of its disks in a pool must not have."""
    on_nodes: str = ""
    """What every node needs, before the disks are made."""
    refused: dict[str, str] = {}  # noqa: RUF012 (records are frozen)
    """By operation, the reason that kvmha guest add and the operation itself give; it may begin with one disk."""
    new_disk_waits: bool = False
    """It has a new disk only from its next start on."""
    own_bytes: int = 0
    """How much of its disk's beginning the guest changes by itself."""
    is_encrypted: bool = False

    @property
    def xml(self):
        return (Path(__file__).parent / f"guests/{self.name}.xml").read_text()


def with_qcow2(name, title, *marks, file="", target="vda", make="", **more):
    """Return a guest with one ordinary image."""
    path = f"'{file or name}.qcow2'"
    script = f"qemu-img convert -O qcow2 boot.raw {path}\n{make}"
    return Animal(name=name, title=title, disks={target: f"-f qcow2 {path}"}, make=script, marks=marks, **more)


ANIMALS = (
    with_qcow2(
        "plain", "as virt-install makes it", "devices/rng", "devices/interface/source[@bridge='br0']",
        new_disk_waits=True,
    ),
    Animal(
        name="uefi", title="UEFI with a TPM", disks={"vda": "-f qcow2 uefi.qcow2"}, make=UEFI_DISK, own_bytes=2 << 20,
        marks=("os/nvram", "devices/tpm/backend[@persistent_state='yes']"),
    ),
    Animal(
        name="luks", title="LUKS by libvirt", marks=("devices/disk//encryption",), is_encrypted=True,
        refused={"snapshot": f"vda {NO_SNAPSHOT}", **ENCRYPTED},
        disks={"vda": f"{SECRET} --image-opts driver=luks,key-secret=key,file.filename=luks.img"},
        make=f"qemu-img convert {SECRET} -O luks -o key-secret=key,iter-time=10 boot.raw luks.img",
        on_nodes=DEFINE_SECRET.format(uuid="5ec7e700-0000-4000-8000-000000000001", usage="", file="passphrase --plain"),
    ),
    Animal(
        name="luks-qcow2", title="LUKS in qcow2, its secret by usage", marks=("devices/disk//encryption",),
        disks={"vda": f"{SECRET} --image-opts driver=qcow2,encrypt.key-secret=key,file.filename=luks.qcow2"},
        make=f"qemu-img convert {SECRET} -O qcow2 -o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10 "
        "boot.raw luks.qcow2",
        on_nodes=DEFINE_SECRET.format(
            uuid="5ec7e700-0000-4000-8000-000000000002", file="passphrase --plain",
            usage=f"<usage type='volume'><volume>{FOLDER}/luks.qcow2</volume></usage>",
        ),
        is_encrypted=True, refused=ENCRYPTED,
    ),
    Animal(
        name="inner-luks", title="LUKS inside the guest, from Proxmox", marks=("genid",),
        disks={"sda": "-f raw vm-101-disk-0.raw", "sdb": "-f raw vm-101-disk-1.raw"},
        make="cp boot.raw vm-101-disk-0.raw\n"
        f"qemu-img create -q {SECRET} -f luks -o key-secret=key,iter-time=10 vm-101-disk-1.raw 8M",
        refused={"snapshot": f"sda {NO_SNAPSHOT}"},
    ),
    Animal(
        name="volume", title="volumes of a pool, as Cockpit names them", disks={"vda": "-f qcow2 pool/volume.qcow2"},
        make="qemu-img convert -O qcow2 boot.raw pool/volume.qcow2; truncate -s 400K pool/seed.iso",
        on_nodes=f"mkdir -p pool; virsh -q pool-uuid zoo || virsh -q pool-define-as zoo dir --target {FOLDER}/pool;"
        " virsh -q pool-start zoo",
        marks=("devices/disk[@device='cdrom']/source[@volume='seed.iso']",),
        disk_marks=("devices/disk/source[@volume='volume.qcow2']",),
    ),
    Animal(
        name="chain", title="a chain of backing files", disks={"vda": "-f qcow2 chain.qcow2"},
        make="cp boot.raw base.raw\nqemu-img create -q -f qcow2 -F raw -b base.raw middle.qcow2\n"
        "qemu-io -c 'write -q -P 9 3M 64k' middle.qcow2\n"
        "qemu-img create -q -f qcow2 -F qcow2 -b middle.qcow2 chain.qcow2",
        disk_marks=("devices/disk/backingStore/backingStore/format[@type='raw']",),
    ),
    Animal(
        name="device", title="a block device", disks={"vda": "-T none -f raw lun"},
        make="dd if=boot.raw of=lun conv=fsync status=none", disk_marks=("devices/disk[@type='block']",),
        on_nodes='ln -sf "$(readlink lun)" /run/zoo-lun', refused={"snapshot": f"vda {NO_SNAPSHOT}"},
    ),
    Animal(
        name="three-disks", title="three disks, one a slice of its file", own_marks=("devices/disk/source/slices",),
        disks={
            "vda": "-f qcow2 three-a.qcow2", "sda": "-f raw three-b.img",
            "vdb": "--image-opts driver=raw,offset=1048576,size=8388608,file.filename=three-c.img",
        },
        make="qemu-img convert -O qcow2 boot.raw three-a.qcow2; truncate -s 9M three-b.img\n"
        "yes | head -c 10M > three-c.img",
        refused={
            "snapshot": f"vdb {NO_SNAPSHOT}", "disk grow": "vdb is a slice of its source",
            "disk move": "vdb is a slice of its source",
        },
    ),
    Animal(
        name="ceph", title="RBD of Ceph", disks={"vda": f"-f raw rbd:vms/ceph:conf={FOLDER}/ceph/ceph.conf"},
        make=f"qemu-img convert -O raw boot.raw rbd:vms/ceph:conf={FOLDER}/ceph/ceph.conf",
        on_nodes=DEFINE_SECRET.format(
            uuid="11111111-2222-3333-4444-555555555555", usage="<usage type='ceph'><name>zoo</name></usage>",
            file="ceph/kvmha.key",
        ),
        disk_marks=("devices/disk/source[@protocol='rbd']",),
    ),
    with_qcow2(
        "numa", "a topology with NUMA cells", "cpu/numa/cell[@id='1']", "cpu/topology[@sockets='2']",
        refused={"set": "its memory is divided among <numa> cells or memory devices"},
    ),
    with_qcow2(
        "vlans", "two interfaces with VLAN tags", "devices/interface/vlan/tag[@id='10']",
        "devices/interface/vlan/tag[@id='20']", on_nodes=OPEN_VSWITCH,
    ),
    with_qcow2(
        "vnc", "a fixed VNC port with a password", "devices/graphics[@passwd='example']",
        own_marks=("devices/graphics[@port='5951']",),
    ),
    with_qcow2(
        "virtiofs", "virtiofs", "devices/filesystem/driver[@type='virtiofs']", make="mkdir files",
        refused={"migrate": "/files is a folder of its host, passed through (virtiofs)"},
    ),
    with_qcow2(
        "stick", "a USB stick that may be missing", "devices/hostdev/source/vendor[@id='0xfffe']", on_nodes=OWN_USB,
        refused={"migrate": "is a USB device of its host", **dict.fromkeys(("restore new", "clone"), SAME_STICK)},
    ),
    with_qcow2(
        "ignition", "an Ignition file, as Terraform gives it", "{*}commandline/{*}arg[@value='-fw_cfg']",
        make="echo {} > config.ign",
    ),
    with_qcow2(
        "Windows-10", "a name with a space", "devices/graphics[@passwd='example']",
        own_marks=("name[.='Windows 10']",), file="Windows 10", target="hda", new_disk_waits=True,
    ),
)  # fmt: skip


def format_table():
    """Return the operations, and a table of the guests with what is refused for each, as Markdown."""
    rows = [("guest", "refused"), ("---", "---")]
    for animal in ANIMALS:
        by_reason = {}
        for operation in filter(animal.refused.get, OPERATIONS):
            by_reason.setdefault(animal.refused[operation], []).append(operation)
        cells = (f"{', '.join(operations)}: `{reason}`" for reason, operations in by_reason.items())
        rows.append((animal.title, "; ".join(cells) or "nothing"))
    operations = textwrap.fill(f"The operations: {', '.join(OPERATIONS)}.", 130)
    return "\n".join((operations, "", *(f"| {' | '.join(row)} |" for row in rows), ""))
