"""kvmha guest try with guests that really boot and answer."""

from __future__ import annotations

import json
import os
import select
import shlex
import signal
import socket
import subprocess
import threading
from pathlib import Path

import pytest

from kvmha.actions.sandbox import copy_boot
from kvmha.features.backup import node_work
from kvmha.store.files import RESERVED_MEMORY
from kvmha.tools.linux import capacity
from tests.backups.linux_guests import SYSTEM_MIB, after_answer_of, back_up, find_leftovers, in_background, wait_until
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import ADDRESS

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/actions/sandbox/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/tools/restic/",
)

ALONE = f"--repository {FOLDER}/repository --password-file {FOLDER}/password"

STAYS = "the copies stay for"


@pytest.fixture
def place(node, guest, monkeypatch):
    monkeypatch.setattr(copy_boot, "STEADY_S", 1.0)
    yield guest.workplace
    assert find_leftovers(node) == []


def try_guests(node, words, code=0):
    done = node.kvmha(("guest", "try", *shlex.split(words)))
    assert done.rc == code, done.out + done.err
    return done


def list_services(done):
    return {row["guest"]: row["start"]["service"] for row in json.loads(done.out)["copies"]}


def test_copies_reach_each_other_and_nothing_else(node, place):
    """db1 has no probe, and the very address from which web1 would be asked."""
    outside = f"ip route add {ADDRESS} dev eth0; timeout 2 wget -q http://{ADDRESS}:8080/"
    web = f"ip address add 192.0.2.1/29 dev eth0; {outside}; {after_answer_of('192.0.2.2')}"
    back_up(place, "web1", web, probe="http://192.0.2.1/")
    back_up(place, "db1", "ip address add 192.0.2.2/29 dev eth0")
    received = Path("/sys/class/net/br0/statistics/rx_packets")
    before = received.read_text()
    with socket.create_server((ADDRESS, 8080)) as server:
        done = try_guests(node, "web1 db1 --for 0s --json")
        assert select.select([server], [], [], 0)[0] == []
    assert list_services(done) == {"web1": "http://192.0.2.1/", "db1": ""}
    assert "db1: booted from backup" in done.err
    assert received.read_text() == before


@pytest.mark.slow
def test_each_copy_gets_its_own_address_by_dhcp_and_two_cards_make_no_loop(node, place):
    dhcp = "udhcpc -i {} -s /lease -t 30 -T 1"
    web = f"{dhcp.format('eth1')}; {after_answer_of('192.0.2.10')}; {after_answer_of('198.51.100.7')}"
    back_up(place, "web1", web, probe="http://192.0.2.9/", bridges=("br0", "br1"))
    # web1 asks last, and db1 is the only one that may get its address.
    back_up(place, "db1", f"sleep 5; {dhcp.format('eth0')}", probe="tcp://192.0.2.10:80", bridges=("br1", "br2"))
    # What it sends on one card must not come back on the other.
    hears_itself = "ip address add 203.0.113.1/24 dev eth1; arping -D -c 2 -I eth0 203.0.113.1 || sleep 999"
    back_up(place, "mail1", f"{hears_itself}; {dhcp.format('eth0')}", probe="http://198.51.100.7/", bridges=("a", "b"))
    done = try_guests(node, "mail1 db1 web1 --for 0s --json")
    assert all(list_services(done).values()), done.err


class Console:
    """A person at a copy's serial console."""

    def __init__(self, node, name):
        self.fd, other = os.openpty()
        command = ["setsid", "--ctty", "sh", "-c", f"exec {node.program} guest console {name}"]
        self.process = subprocess.Popen(command, stdin=other, stdout=other, stderr=other)
        os.close(other)

    def repeat(self, line, expected):
        """Type a line again and again, until the guest prints that."""
        output = b""

        def has_printed():
            nonlocal output
            os.write(self.fd, f"{line}\n".encode())
            while select.select([self.fd], [], [], 1)[0]:
                output += os.read(self.fd, 4096)
            return expected.encode() in output

        wait_until(has_printed)

    def close(self):
        os.write(self.fd, b"\x1d")
        self.process.wait(60)
        os.close(self.fd)


@pytest.mark.slow
def test_a_person_works_on_a_copy_while_backups_and_their_removal_go_on(node, place):
    """The copy reads data that the removal has moved, keeps its writes through a reboot, and ends by its power-off."""
    # What stays shares its pack with what goes.
    old = back_up(place, "web1", data=("one", "gone", "three"))
    back_up(place, "web1", "ip address add 192.0.2.1/24 dev eth0", probe="http://192.0.2.1/", data=("one", "", "three"))
    with in_background(node, f"guest try web1 {ALONE}") as (process, output):
        wait_until(lambda: STAYS in output())
        assert "kvmha guest console web1-try --vnc" in output()
        assert node.sh(f"{node.program} guest console web1-try --stdio < /dev/null").startswith("RFB 003")
        assert node_work.is_idle(node)
        place.restic.forget(old.id)
        packs = set(node.folder.glob("repository/data/*/*"))
        node.sh("restic -q -r repository -p password --no-cache prune --max-unused 0")
        assert set(node.folder.glob("repository/data/*/*")) - packs
        console = Console(node, "web1-try")
        read = f"for at in {SYSTEM_MIB} {SYSTEM_MIB + 8}; do dd if=/dev/vda bs=1M skip=$at count=1 2> /dev/null; done"
        console.repeat(f"({read}) | tr -dc a-z", "onethree")
        console.repeat(
            "echo UPGRADED | tr A-Z a-z | dd of=/dev/vda bs=512 seek=130000 conv=fsync; touch /old", "records out"
        )
        console.repeat("[ -e /old ] && reboot -f || dd if=/dev/vda bs=512 skip=130000 count=1", "upgraded")
        os.write(console.fd, b"poweroff -f\n")
        assert process.wait(120) == 0
        console.close()
        assert "web1: its copy has shut down" in output()


@pytest.mark.slow
def test_a_copy_waits_for_a_repository_that_was_away(node, place):
    back_up(place, "web1", "ip address add 192.0.2.1/24 dev eth0", probe="http://192.0.2.1/", data=("kept",))
    with in_background(node, f"guest try web1 {ALONE}") as (_process, output):
        wait_until(lambda: STAYS in output())
        console = Console(node, "web1-try")
        console.repeat("echo READY | tr A-Z a-z", "ready")
        node.sh("mv repository/data away")
        os.write(console.fd, f"dd if=/dev/vda bs=1M skip={SYSTEM_MIB} count=1 | tr -dc a-z > /read\n".encode())
        wait_until(lambda: "paused" in node.sh("virsh domstate web1-try") or "could not read" in output(), 400)
        node.sh("mv away repository/data")
        console.repeat("cat /read", "kept")
        console.close()
        assert "web1: its copy could not read backup" in output()


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT])
def test_nothing_is_left_however_the_command_ends(node, place, number):
    back_up(place, "web1", probe="tcp://192.0.2.1:80")
    with in_background(node, f"guest try web1 {ALONE}") as (process, output):
        wait_until(lambda: "web1-try" in node.sh("virsh list --state-running --name"))
        assert "web1-try: this copy runs on this node already" in try_guests(node, "web1", code=2).err
        assert node_work.is_idle(node)
        assert list(node.folder.glob("repository/locks/*")) == []
        process.send_signal(number)
        assert process.wait(60) == (0 if number == signal.SIGINT else -number)
        assert ("thrown away" in output()) == (number == signal.SIGINT)


@pytest.mark.slow
@pytest.mark.parametrize(("share", "code"), [(0.001, 0), (2, 1)])
def test_copies_give_way_only_to_a_guest_that_needs_their_memory(node, place, share, code):
    back_up(place, "web1")
    claim = f"pid={os.getpid()}\nname=big\nuuid=5a1c\n0={int(capacity.available_kib() * share)}\n"

    def start_guest():
        wait_until(lambda: os.path.exists("/run/libvirt/qemu/web1-try.xml"))
        node.write(f"{RESERVED_MEMORY.path}/big", claim)

    thread = threading.Thread(target=start_guest)
    thread.start()
    try:
        done = try_guests(node, "web1 --for 5s", code)
    finally:
        thread.join()
        node.remove(f"{RESERVED_MEMORY.path}/big")
    assert ("web1-try: ended early: the guests of n1 need the memory" in done.err) == bool(code)


@pytest.mark.slow
def test_what_cannot_be_tried_is_refused_before_anything_starts(node, place):
    backup = back_up(place, "web1")
    back_up(place, "big", memory_mib=capacity.total_kib() >> 9)
    for words, message in (
        ("web1 --for soon", "--for: not a time: soon"),
        ("web1 web9", "web9: no backup in the repository"),
        ("web1 --at 2001-01-01", "web1: no backup from before the time of --at"),
        ("web1 big", "not enough capacity: the group needs"),
    ):
        assert message in try_guests(node, words, code=2).err
    assert f"web1-try would start from backup {backup.id}" in try_guests(node, "web1 --dry-run").out
