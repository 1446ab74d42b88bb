"""The bridge of a VLAN: its frames on Debian's kernel, as this machine's may lack VLANs, and libvirt's hook for it."""

from __future__ import annotations

import glob
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kvmha.lab import initramfs
from kvmha.policy.networks import vlan_bridges
from kvmha.tools.libvirt import hook
from kvmha.tools.network import bridges
from tests import kvm, private_libvirt
from tests.conftest import CHECKOUT
from tests.fakes import FakeHost

pytestmark = pytest.mark.covers("kvmha/tools/network/")

PROGRAMS = ("sh", "cat", "ip", "bridge", "insmod", "mount", "bash")

# The switch has the untagged network 10.0.1.0/24, and 10.0.20.0/24 in VLAN 20. The guest tries an address in each.
INIT = """\
#!/bin/sh
export PATH=/bin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
for module in {modules}; do insmod /$module; done
say() {{ printf '@%s ' "$1"; shift; "$@" || echo failed; }}
answers() {{ case $(ip netns exec guest bash -c ": </dev/tcp/$1/9" 2>&1) in *refused*) ;; *) false ;; esac; }}
reach() {{ for host; do ! answers $host || printf '%s ' $host; done; echo; }}
tell() {{ say "$1 links" ip -json -details link show; say "$1 vlans" bridge -json vlan show; }}
ip netns add switch; ip netns add guest
ip link add br0 type bridge; ip link add eth0 mtu 9000 master br0 up type veth peer name up0 netns switch
ip link set br0 up; ip address add 10.0.1.2/24 dev br0
ip -n switch link set up0 up; ip -n switch address add 10.0.1.1/24 dev up0
ip -n switch link add up20 link up0 up type vlan id 20; ip -n switch address add 10.0.20.1/24 dev up20
ip link add br0.20 link br0 up type vlan id 20; ip address add 10.0.20.2/24 dev br0.20
say "own address" cat /sys/class/net/br0/address
make() {{ sh /make br0 20 br0.v20 {links} && echo made; }}
make >/dev/null & say first make; wait; say again make
say "own address then" cat /sys/class/net/br0/address
say mtu cat /sys/class/net/br0.v20/mtu
say "addresses" ip -json address show dev br0.v20
ip link add tap0 master br0.v20 up type veth peer name eth0 netns guest; ip -n guest link set eth0 up
ip -n guest link set lo up; ip netns exec guest sh -c 'echo 1 > /proc/sys/net/ipv4/tcp_syn_retries'
ip -n guest address add 10.0.1.9/24 dev eth0; ip -n guest address add 10.0.20.9/24 dev eth0
say plain reach 10.0.20.1 10.0.20.2 10.0.1.1
tell plain
ip link set br0 type bridge vlan_filtering 1; make >/dev/null
tell filtered
bridge vlan add dev eth0 vid 10-30
tell allowed
say filtering reach 10.0.20.1 10.0.1.1
ip link add eth0.20 link eth0 type vlan id 20
tell taken
echo o > /proc/sysrq-trigger; read -r _
"""


@pytest.fixture(scope="module")
def answers(tmp_path_factory):
    """What the script has said, by label."""
    kernel = max(glob.glob("/boot/vmlinuz-*"), default="")
    if not kernel or not all(map(shutil.which, (*PROGRAMS, "qemu-system-x86_64"))):
        pytest.skip("a kernel or QEMU is not installed")
    modules = initramfs.modules(f"/lib/modules/{kernel.partition('-')[2]}", ("bridge", "8021q", "veth"))
    libraries = subprocess.run(["ldd", *map(shutil.which, PROGRAMS)], capture_output=True, text=True, check=True).stdout
    script = INIT.format(modules=" ".join(dict(modules)), links=vlan_bridges.name_links("br0.v20"))
    files = {
        "init": script.encode(), "make": bridges.MAKE.encode(), **dict(modules),
        **{f"bin/{name}": Path(shutil.which(name)).read_bytes() for name in PROGRAMS},
        **{path[1:]: Path(path).read_bytes() for path in re.findall(r"(/\S+) \(0x", libraries)},
    }  # fmt: skip
    entries = [initramfs.file_entry(path, content, mode=0o755) for path, content in files.items()]
    entries += [
        *map(initramfs.folder_entry, ("proc", "sys", "run", "var/run")),
        initramfs.device_entry("dev/console", 5, 1),
    ]
    initrd = tmp_path_factory.mktemp("vlans") / "initrd"
    initrd.write_bytes(initramfs.cpio(entries))
    argv = ["qemu-system-x86_64", "-m", "256", "-nodefaults", "-display", "none", "-no-reboot", "-serial", "stdio"]
    argv += ["-kernel", kernel, "-initrd", str(initrd), "-append", "console=ttyS0 quiet panic=-1"]
    out = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=True).stdout
    print(out)
    labels = "own address then|own address|first|again|mtu|addresses|\\w+ links|\\w+ vlans|plain|filtering"
    return {label: text.strip() for label, text in re.findall(rf"@({labels}) (.*)", out)}


@pytest.mark.slow(rare="it boots a kernel; the links change only with their script")
def test_a_guest_reaches_its_vlan_and_not_the_untagged_network(answers):
    assert (answers["first"], answers["again"], answers["mtu"]) == ("made", "made", "9000")
    assert (answers["plain"], answers["filtering"]) == ("10.0.20.1 10.0.20.2", "10.0.20.1")
    assert (answers["own address then"], '"addr_info":[]' in answers["addresses"]) == (answers["own address"], True)


@pytest.mark.slow(rare="it boots a kernel; the links change only with their script")
@pytest.mark.parametrize(
    ("state", "error"),
    [
        ("plain", ""), ("allowed", ""), ("filtered", "br0 filters VLANs, and eth0 lacks this one"),
        ("taken", "eth0.20 takes the VLAN before br0 gets it"),
    ],
)  # fmt: skip
def test_a_vlan_that_would_not_pass_is_found(answers, state, error):
    host = FakeHost()
    host.commands["sh", "-c", bridges.HAS_VLANS] = ""
    host.commands["ip", "-json", "-details", "link", "show"] = answers[f"{state} links"]
    host.commands["bridge", "-json", "vlan", "show"] = answers[f"{state} vlans"]
    assert bridges.find_vlan_error(host, "br0", 20).partition(" (")[0] == error


# A macvlan stands in for the VLAN link. With the file "fails", as on a kernel without VLANs, there is none.
IP = """\
#!/bin/sh
case "$*" in *" type vlan id "*)
    [ ! -e {folder}/fails ] || {{ echo "Error: Unknown device type." >&2; exit 2; }}
    exec {ip} link add name "$4" link "$6" type macvlan
esac
exec {ip} "$@"
"""

PREPARE = """\
mount -t sysfs sysfs /sys
ip link add br0 type bridge; ip link set br0 up
install -D {folder}/hook etc/hooks/qemu.d/kvmha
mount --bind {folder}/wrapper "$(command -v ip)"
"""

INTERFACE = "<interface type='bridge'><source bridge='br0.v20'/><model type='virtio'/><rom enabled='no'/></interface>"


@pytest.mark.system
def test_the_hook_makes_the_bridge_for_a_start_and_a_migration_or_keeps_the_guest_away(tmp_path):
    if reason := private_libvirt.missing():
        pytest.skip(reason)
    text = (CHECKOUT / "packaging/libvirt-hook/kvmha").read_text()
    assert hook.VLAN_MARK in text
    text = text.replace("/usr/lib/kvmha/libvirt-hook", f"{CHECKOUT}/handlers/libvirt-hook")
    (tmp_path / "hook").write_text(text.replace("/usr/bin/python3", sys.executable))
    (tmp_path / "wrapper").write_text(IP.format(folder=tmp_path, ip=shutil.copy(shutil.which("ip"), tmp_path)))
    (tmp_path / "wrapper").chmod(0o755)
    (tmp_path / "gw.xml").write_text(
        private_libvirt.DOMAIN.format(name="gw", uuid="", disks=INTERFACE).replace("<uuid></uuid>", "")
    )
    hosts = []
    try:
        for number in (1, 2):
            (tmp_path / str(number)).mkdir()
            hosts.append(kvm.KvmHost(tmp_path / str(number), number, prepare=PREPARE.format(folder=tmp_path)))
        hosts[0].virsh("create", "--paused", str(tmp_path / "gw.xml"))
        (tmp_path / "fails").touch()
        with pytest.raises(
            AssertionError, match=r"cannot make the bridge br0.v20: ip says: Error: Unknown device type"
        ):
            hosts[0].migrate("gw", hosts[1])
        assert sorted(os.listdir(f"/proc/{hosts[1].daemon.pid}/root/sys/class/net/br0/brif")) == []
        (tmp_path / "fails").unlink()
        hosts[0].migrate("gw", hosts[1])
        ports = os.listdir(f"/proc/{hosts[1].daemon.pid}/root/sys/class/net/br0.v20/brif")
        assert sorted(port[:2] for port in ports) == ["kv", "vn"]
    finally:
        for host in hosts:
            host.end()
