"""What the manual says for RHEL, SLES and Ubuntu, typed at Debian's firewalld, NetworkManager and netplan.

Each runs on a host of its own: namespaces with their own system bus, /run and /etc.
dnf and zypper are in test_packages.py.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import sys

import pytest

from kvmha.features.apply import host_ports
from kvmha.features.apply.host_survey import HostSurvey
from kvmha.host import Host
from kvmha.lab.image import isolated_argv
from kvmha.nodes import calls
from kvmha.policy.imports import offered_devices, vmware_devices
from kvmha.remedy import remedies_of
from kvmha.tools.proxmox import guest_conf
from kvmha.tools.qemu import qemu_devices
from tests.unit.features.apply.test_host_checks import POOL, describe

pytestmark = [
    pytest.mark.slow(rare="starts daemons that only other systems have"),
    pytest.mark.system,
    pytest.mark.covers("kvmha/features/apply/", "packaging/firewalld/"),
]

# /sys is read-only, so that no daemon waits for udev.
HOST = """\
set -eu
mount -t tmpfs run /run
mkdir /run/dbus /run/etc /run/work
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work etc /etc
for folder in /var/lib /var/log; do mount -t tmpfs empty $folder; done
mount -t sysfs -o ro sys /sys
rm -rf /etc/netplan /etc/systemd/network /etc/network /etc/NetworkManager /etc/firewalld/zones
dbus-daemon --system
wait_for() { timeout 200 sh -c "until $1; do sleep 1; done" >/dev/null 2>&1; }
ip link set lo up
ip netns add peer
ip link add eno1 type veth peer name eth0 netns peer
ip -n peer address add 10.77.0.1/24 dev eth0
ip -n peer link set eth0 up
"""

SHOW_BRIDGE = """
wait_for 'ip route | grep -q "default via 10.77.0.1 dev br0" && ip netns exec peer ping -c 1 -W 1 10.77.0.11'
echo "stp $(cat /sys/class/net/br0/bridge/stp_state), ports" $(ls /sys/class/net/br0/brif)
"""

FIREWALLD = """\
ip address add 10.77.0.11/24 dev eno1
ip link set eno1 up
mkdir -p /etc/firewalld/services
cp packaging/firewalld/kvmha.xml /etc/firewalld/services
firewalld --nofork --nopid >&2 &
wait_for 'firewall-cmd --state'
"""

# n1 has firewalld; n2 is reached by a real sshd. The cluster's programs only have to be there.
TWO_HOSTS = """\
hostname n1
echo '10.77.0.1 n2' >>/etc/hosts
rm -f /etc/corosync/corosync.conf /etc/kvmha/kvmha.nft
mount -t tmpfs programs /usr/local/sbin
printf '#!/bin/sh\\nPYTHONPATH="%s" exec "%s" -m kvmha "$@"\\n' "$PWD" "{python}" >/usr/local/sbin/kvmha
chmod +x /usr/local/sbin/kvmha
ln -s /bin/false /usr/local/sbin/fence_ipmilan
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/key
cat >/etc/ssh/ssh_config <<END
IdentityFile /etc/ssh/key
UserKnownHostsFile /etc/ssh/known
StrictHostKeyChecking no
LogLevel error
END
ip netns exec peer unshare --uts sh -c 'hostname n2; ip link set lo up; mount -t tmpfs run /run; mkdir /run/sshd
    exec /usr/sbin/sshd -f /dev/null -h /etc/ssh/key -o AuthorizedKeysFile=/etc/ssh/key.pub -o StrictModes=no \\
        -o UsePAM=yes'
wait_for 'ssh n2 true'
cat >/run/cluster.yaml <<END
cluster: demo
nodes:
  - {{name: n1, addresses: [10.77.0.11], fencing: {{agent: fence_ipmilan, options: {{ip: 10.77.0.21}}}}}}
  - {{name: n2, addresses: [10.77.0.1], fencing: {{agent: fence_ipmilan, options: {{ip: 10.77.0.22}}}}}}
migration: {{transport: tcp}}
END
set_up() {{ /usr/local/sbin/kvmha cluster setup /run/cluster.yaml --dry-run 2>&1 || echo "exit $?"; echo ===; }}
"""

TCP = [("10.77.0.11", port, "") for port in (2224, 16514, 49152, 7800)]
UDP = ("10.77.0.11", 5405, "10.77.0.1")


def on_host(checkout, program, script):
    """Return the lines that a script prints on a new host."""
    if os.geteuid() != 0 or not shutil.which(program, path="/usr/sbin:/usr/bin"):
        pytest.skip(f"needs root and {program}")
    argv = isolated_argv("unshare", "--net", "--uts", "env", "-C", str(checkout), "sh", "-c", HOST + script)
    done = Host().run(*argv, timeout=600, ok=None)
    assert done.rc == 0, done.out + done.err[-3000:]
    return done.out.splitlines()


def read_commands(checkout, page, program):
    commands = re.findall(rf"(?m)^    ({program} .*)$", (checkout / f"docs/{page}.md").read_text())
    assert commands
    return "\n".join(commands) + "\n"


def try_ports(*targets, on="ip netns exec peer"):
    request = json.dumps({"targets": [dict(zip(("address", "port", "source"), target)) for target in targets]})
    return f"echo '{request}' | {on} {sys.executable} -m kvmha at-node {host_ports.TRY_PORTS.name}\n"


def list_answers(lines):
    answers = (reply.answer for reply in map(calls.parse_reply, lines) if reply)
    return [[tuple(target.values()) for target in answer["targets"]] for answer in answers]


def test_the_trial_finds_firewalld_and_the_manual_and_the_remedy_each_open_the_ports(checkout):
    survey = HostSurvey(node="n1", active=frozenset({"firewalld"}))
    (remedy,) = remedies_of(host_ports.advise_opening(describe(more=POOL), (survey,)))
    close = "firewall-cmd --permanent --remove-service=kvmha\n"
    other_link = ("10.77.0.11", 5406, "10.77.0.1")
    steps = (
        try_ports(*TCP, UDP),
        read_commands(checkout, "tested", "firewall-cmd"),
        try_ports(*TCP, UDP, ("10.77.0.11", 16509, "")),
        f"{close}{remedy.command}\n",
        try_ports(*TCP, other_link),
    )
    assert list_answers(on_host(checkout, "firewalld", FIREWALLD + "".join(steps))) == [
        [*TCP, UDP],
        [("10.77.0.11", 16509, "")],
        [],
    ]


def test_corosync_that_passes_a_firewall_as_replies_is_not_blocked(checkout):
    here = try_ports(("10.77.0.1", 5405, "10.77.0.11"), on="")
    script = f"{FIREWALLD}{try_ports(UDP).strip()} &\n{here}wait $!\n"
    assert [] in list_answers(on_host(checkout, "firewalld", script))


def test_setup_warns_of_firewalld_and_refuses_only_where_corosync_has_no_way(checkout):
    chain = "add chain inet site in { type filter hook input priority 0; udp dport 5405 drop; }"
    drop = f"nft 'add table inet site; {chain}'"
    steps = f"set_up\n{drop}\nip netns exec peer {drop}\nset_up\n"
    script = FIREWALLD + TWO_HOSTS.format(python=sys.executable) + steps
    warned, refused, _ = "\n".join(on_host(checkout, "firewalld", script)).split("===")
    assert "n1: cannot be reached from n2: TCP 2224 of pcsd, 49152 of migrations, 16509 of libvirt" in warned
    assert "corosync's packets" not in warned
    assert "would bring the files of n1, n2 up to date" in warned
    # On a very busy machine that is a warning.
    assert "n1, n2: corosync's packets do not pass: UDP 5405" in refused


def test_debians_qemu_has_each_device_that_an_import_may_choose():
    offered = qemu_devices.query_names(Host())
    if not offered:
        pytest.skip("needs QEMU")
    models = (*guest_conf.CARD_MODELS, *guest_conf.SCSI_MODELS.values(), *vmware_devices.CARD_MODELS.values())
    names = {offered_devices.QEMU_NAMES.get(model, model) for model in (*models, "lsisas1068")}
    assert {*names, *offered_devices.VIDEO_NAMES.values()} - offered == set()


def test_nmcli_makes_the_bridge_of_getting_started(checkout):
    start = """\
mkdir -p /etc/NetworkManager/system-connections /var/lib/NetworkManager
NetworkManager --no-daemon >&2 &
wait_for 'nmcli general'
nmcli device set eno1 managed yes
nmcli connection add type ethernet ifname eno1 con-name old ipv4.method manual ipv4.addresses 10.77.0.11/24
nmcli connection up old
"""
    script = start + read_commands(checkout, "getting-started", "nmcli") + SHOW_BRIDGE
    assert on_host(checkout, "NetworkManager", script)[-1] == "stp 0, ports eno1"


def test_netplan_makes_the_bridge_of_getting_started(checkout):
    (text,) = re.findall(r"(?s)```yaml\n(network:.*?)```", (checkout / "docs/getting-started.md").read_text())
    boot = "/usr/libexec/netplan/generate\n/lib/systemd/systemd-networkd >&2 &"
    script = f"mkdir /etc/netplan\ncat >/etc/netplan/50.yaml <<END\n{text}END\n{boot}{SHOW_BRIDGE}"
    assert on_host(checkout, "netplan", script)[-1] == "stp 0, ports eno1"
