"""A tiny guest with two disks in two pools, which writes numbered records to both, and the proof that none is lost.

It writes a record only when the disks have acknowledged the one before, so a lost write leaves a gap.
"""

from __future__ import annotations

import json

from kvmha.lab.guest import ODD_KIB, ODD_MEMORY
from tests.lab.drbd.pool_pair import kvmha, on_all

RECORDER = "shop"
DISKS = ("shop-vda", "shop-vdb")

PATH = "/var/lib/kvmha/guest/recorder"
MEMORY_MIB = 32

CODE = bytes.fromhex(
    "31c0 8ed8 be0070 66c7440400800000 66c7440800000000 66c7440c00000000"  # INT 13h's packet at 7000h: 8000h, sector 0
    "0f31 0c01 66a30480 fb"  # The second word of each record tells this boot from others: the time stamp counter.
    "668b4408 66a30080 b280"  # The first word is its number, which is its sector.
    "66c70410000100 b80043 cd13 72f2 fec2 80fa82 72eb"  # Write it to the disks 80h and 81h, until they have it.
    "66ff4408 b90900"  # For the next nine ticks of the timer, half a second,
    "f4 bb0010 8ec3 26880e0000 fec7 80ff90 72f2 e2ec ebc4"  # write to 512 KiB of memory at each.
)
"""For real mode, as a kernel of Linux's oldest boot protocol, which QEMU starts at its second sector."""

# With strict=on, SeaBIOS knows only the disk from which it would boot.
ARGUMENTS = ODD_MEMORY.format(kib=MEMORY_MIB * 1024 + ODD_KIB).replace(
    "</qemu:commandline>", "<qemu:arg value='-boot'/><qemu:arg value='strict=off'/></qemu:commandline>"
)

DOMAIN = f"""\
<domain type='qemu' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>{RECORDER}</name><memory unit='MiB'>{MEMORY_MIB}</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type><kernel>{PATH}</kernel></os>
  <features><acpi/><tcg><tb-cache unit='MiB'>16</tb-cache></tcg></features>
  <devices><controller type='usb' model='none'/><memballoon model='none'/></devices>{ARGUMENTS}
</domain>
"""

# Prints for each volume the boot, the number of its records, and those that are missing. The second reading finds what
# was written behind the first. A new boot begins at the first sector again.
READ = """\
import json, mmap, os, struct, sys
def read(name):
    data = mmap.mmap(-1, 8 << 20)
    os.preadv(os.open("/dev/pools/" + name, os.O_RDONLY | os.O_DIRECT), [data], 0)
    return list(struct.iter_unpack("<II504x", data))
def judge(name):
    records = read(name)
    boot = records[0][1]
    count = max(number + 1 for number, record in enumerate(records) if record == (number, boot))
    again = read(name)
    gaps = [number for number, record in enumerate(again[:count]) if record != (number, boot)]
    return (boot, count, gaps) if again[0][1] == boot else judge(name)
print(json.dumps([judge(name) for name in sys.argv[1:]]))
"""


def add_recorder(pair, *fields):
    """Add the guest and its disks, and start it."""
    node = pair.nodes[0]
    kernel = f"(bytes(512) + bytes.fromhex('{CODE.hex()}')).ljust(16384, bytes(1))"
    on_all(pair, f"""python3 -IS -c "open('{PATH}', 'wb').write({kernel})" && sync""")
    pair.lab.write_file(node, "/root/recorder.xml", DOMAIN)
    fields = ("shutdown_time=1", "options.force_stop=true", *fields)
    kvmha(pair, node, "guest", "add", "/root/recorder.xml", *fields, "--stopped")
    for pool in ("fast", "other"):
        kvmha(pair, node, "disk", "add", RECORDER, "16M", f"pool={pool}", "bus=virtio")
    kvmha(pair, node, "guest", "start", RECORDER)


def read_records(pair, nodes=None):
    """Return the guest's boot and how many records all its replicas have. Asserts that none lacks an earlier one."""
    answers = (pair.run(node, "python3", "-IS", "-c", READ, *DISKS).out for node in nodes or pair.nodes)
    boots, counts, gaps = zip(*(volume for answer in answers for volume in json.loads(answer)))
    assert not any(gaps), "records are lost"
    return (boots[0], min(counts)) if len(set(boots)) == 1 else (0, 0)


def wait_for_records(pair, nodes=None):
    """Wait until the guest has written more to all replicas, and return its boot."""
    before = read_records(pair, nodes)

    def has_more():
        boot, count = read_records(pair, nodes)
        return boot if boot and (boot != before[0] or count > before[1] + 1) else 0

    return pair.wait("the guest writes", has_more)


def find_qemus(pair, guest=RECORDER, nodes=None):
    """Return the process of a guest on each node that has one."""
    found = {node: pair.ask(node, "pgrep", "--full", f"[-]name guest={guest},").strip() for node in nodes or pair.nodes}
    return {node: pid for node, pid in found.items() if pid}


def fail_over(pair):
    """Cut the power of the guest's node, and return the other one once the guest writes there and the pair is whole."""
    boot = wait_for_records(pair)
    (lost,) = find_qemus(pair)
    survivor = next(node for node in pair.nodes if node != lost)
    pair.lab.power(lost, "dead")
    pair.wait("the guest runs again", lambda: find_qemus(pair, nodes=[survivor]))
    pair.wait("it writes again", lambda: read_records(pair, [survivor])[0] not in (0, boot))
    pair.back(lost)
    pair.wait("the replicas are in step", lambda: all(map(pair.is_in_step, DISKS)))
    pair.wait("no constraint of a handler is left", lambda: not pair.constraints())
    assert pair.settled()[RECORDER] == (survivor,)
    return survivor
