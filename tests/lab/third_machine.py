"""Small machines from the lab's image, without systemd: each has its own files, processes and network card."""

from __future__ import annotations

import contextlib
import subprocess
import tempfile

import psutil

from kvmha.lab import image, network

ADDRESS = "10.77.0.5"

BOOT = """\
set -e
mount -t tmpfs tmpfs "$1"
cd "$1"
mkdir upper work root
mount -t overlay overlay -o "lowerdir=$0,upperdir=$1/upper,workdir=$1/work" root
mount -t proc proc root/proc
mount -t tmpfs tmpfs root/dev
mkdir root/dev/shm
for name in null zero random urandom; do
    touch root/dev/$name
    mount --bind /dev/$name root/dev/$name
done
exec chroot root sh -c 'echo up; read -r _'
"""

# As the package's unit starts it. sshd takes root's password of tests/lab/new_hosts.py.
START_SERVICES = """\
set -e
install --directory --owner=coroqnetd /run/corosync-qnetd
setpriv --reuid=coroqnetd --regid=coroqnetd --clear-groups corosync-qnetd -f >/var/log/qnetd 2>&1 &
echo root:kvmha-lab | chpasswd --crypt-method SHA512
mkdir -p /run/sshd
/usr/sbin/sshd -o PermitRootLogin=yes -o UsePAM=no
"""


class Machine:
    def __init__(self, host, pid):
        self.host = host
        self.pid = pid

    def run(self, script, *arguments, given="", ok=(0,)):
        """Return the output of a shell script."""
        enter = ("nsenter", "--target", self.pid, "--mount", "--pid", "--net", "--ipc", "--uts", "--root", "--wd")
        shell = ("env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/root", "sh", "-c", script, "sh")
        return self.host.run(*enter, *shell, *arguments, given=given, ok=ok, timeout=120).out


@contextlib.contextmanager
def small_machine(host, suite, netns, address):
    """Run a machine on the first bridge of a network namespace."""
    port = f"small{address.rpartition('.')[2]}"
    with tempfile.TemporaryDirectory(prefix="kvmha-machine-") as folder:
        boot = ("sh", "-c", BOOT, image.locate_image(suite).root, folder)
        argv = image.isolated_argv("unshare", "--net", "--ipc", "--uts", *boot)
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout.readline() == "up\n"
            (first,) = psutil.Process(process.pid).children()
            machine = Machine(host, str(first.pid))
            cable = f"link add {port} type veth peer name eth0 netns {machine.pid}\n"
            cable += f"link set {port} master {network.LINK_BRIDGES[0]} up\n"
            host.run("ip", "-netns", netns, "-batch", "-", given=cable, timeout=60)
            machine.run(f"ip link set lo up && ip link set eth0 up && ip address add {address}/24 dev eth0")
            yield machine


@contextlib.contextmanager
def third_machine(host, suite, netns):
    """Run the machine of a quorum device, as it is after apt install corosync-qnetd."""
    with small_machine(host, suite, netns, ADDRESS) as machine:
        machine.run(START_SERVICES)
        yield machine
