"""Two nodes with a real libvirt each, a shared folder, and a guest whose firmware halts at once."""

from __future__ import annotations

import contextlib
import re
import subprocess

from kvmha.lab.lab_libvirt import FILES
from tests.shell_agents.comparison import Node, wait

SHARED = "/run/shared"
CONFIG = f"{SHARED}/machine.xml"

DOMAIN = """\
<domain type='qemu'>
  <name>{name}</name>
  <uuid>5b1e7c52-0c1b-4b6f-9d3e-{number:012}</uuid>
  <memory unit='MiB'>16</memory>
  <vcpu>2</vcpu>
  <os><type arch='x86_64' machine='pc'>hvm</type><loader type='rom'>/run/halt.rom</loader></os>
  <features><acpi/><tcg><tb-cache unit='MiB'>8</tb-cache></tcg></features>
  <devices>
    <controller type='usb' model='none'/><memballoon model='none'/>{devices}
  </devices>
</domain>
"""

CIB = """\
<cib epoch="1" num_updates="0" admin_epoch="0" validate-with="pacemaker-3.7"><configuration><crm_config/><nodes/>
<resources><primitive id="tried" class="ocf" provider="heartbeat" type="VirtualDomain"/></resources>
<constraints/></configuration><status/></cib>
"""

SETUP = """
for folder in /etc/libvirt /var/lib/libvirt /var/log/libvirt; do mount -t tmpfs none $folder; done
mkdir -p /run/shared {folder}/shared {folder}/cache
mount --bind {folder}/shared /run/shared
mount --bind {folder}/cache /var/cache/libvirt
printf '%s\\n' '127.0.0.1 localhost' '10.77.0.1 n1' '10.77.0.2 n2 n2-mig n2-ib n2-mig-ib' > /run/hosts
mount --bind /run/hosts /etc/hosts
"""

# The log has each call of a client, and each command to QEMU.
DAEMON = """
auth_unix_ro = "none"
auth_unix_rw = "none"
auth_tcp = "none"
listen_tls = 0
listen_tcp = 1
host_uuid = "00000000-0000-4000-8000-00000000000{number}"
log_filters = "1:libvirt.domain 2:qemu.qemu_monitor 4:*"
log_outputs = "1:file:/run/libvirtd.log"
"""

SSH = """
case " $* " in *" -G "*) for host; do :; done; echo "hostname $host"; exit ;; esac
exec 3<>/dev/tcp/10.77.0.2/16509
cat <&3 &
cat >&3
kill $!
"""

STAND_INS = {
    "crm_resource": 'CIB_file=/run/cib.xml exec /usr/sbin/crm_resource "$@"',
    "ssh": 'exec bash /run/ssh.sh "$@"',
    # The shell agent names no format of the base, which QEMU demands since 6.1.
    "qemu-img": 'case "$*" in "create -f qcow2 -b "*) set -- "$@" -F raw ;; esac; exec /usr/bin/qemu-img "$@"',
    "csync2": "",
    "virt-copy-in": "",
    "virt-xml-validate": "",
}

CLEAR = """
for name in $(virsh list --name); do virsh destroy $name; done
for file in /etc/libvirt/qemu/*.xml; do [ ! -e $file ] || virsh undefine $(basename $file .xml); done
rm -rf /run/shared/* /run/kvmha /var/lib/kvmha/* /run/resource-agents/*
truncate -s 0 /run/calls /run/libvirtd.log
"""


class LibvirtNode(Node):
    """A node with libvirtd."""

    def __init__(self, number, folder):
        super().__init__(f"n{number}", SETUP.format(folder=folder))
        self.file("/etc/libvirt/qemu.conf").write_text(FILES["etc/qemu.conf"])
        self.file("/etc/libvirt/libvirtd.conf").write_text(DAEMON.format(number=number))
        self.file("/run/halt.rom").write_bytes(b"\xf4" * 0x10000)
        self.file("/run/ssh.sh").write_text(SSH)
        for program, script in STAND_INS.items():
            self.stand_in(program, script)

    def start_libvirt(self):
        self.sh("libvirtd --listen > /dev/null 2>&1 &")
        wait(self.file("/run/libvirt/libvirt-sock").exists)
        # The first question has libvirt probe QEMU.
        self.virsh("capabilities")

    def clear(self):
        self.sh(CLEAR)
        self.file("/run/cib.xml").write_text(CIB)

    def virsh(self, command):
        return self.run("virsh", "--quiet", command).strip()

    def write_definition(self, path=CONFIG, name="web1", number=1, devices=""):
        self.file(path).write_text(DOMAIN.format(name=name, number=number, devices=devices))

    def logged(self, pattern):
        return re.findall(pattern, self.file("/run/libvirtd.log").read_text())


@contextlib.contextmanager
def start_pair(folder):
    with contextlib.closing(LibvirtNode(1, folder)) as n1, contextlib.closing(LibvirtNode(2, folder)) as n2:
        cable = ("link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", str(n2.pid))
        subprocess.run(["nsenter", "-t", str(n1.pid), "-n", "ip", *cable], check=True)
        for number, node in enumerate((n1, n2), start=1):
            node.sh(f"ip link set eth0 up; ip addr add 10.77.0.{number}/24 dev eth0")
            node.start_libvirt()
        yield n1, n2
