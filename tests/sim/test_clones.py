"""A clone does not run with its origin's identity unasked, and has the data of frozen file systems."""

from __future__ import annotations

import email
import json

import pytest

from kvmha.actions.pools.drbd_storage import DrbdStorage
from kvmha.tools.guest_images import system_identity
from kvmha.tools.guest_images.guest_cloud_init import CloudInit
from kvmha.tools.guest_images.system_identity import HOST_KEYS, System
from kvmha.tools.libvirt.backup import GuestBackup
from tests.sim import clusters, invariants, pair, programs
from tests.sim.guests import END
from tests.sim.moments import held_at_call
from tests.sim.refusals import assert_refused
from tests.sim.test_guest_create import SEEDS, start_first_boot
from tests.sim.test_repeated_commands import with_card
from tests.sim.tools.qemu import Habits, Qemu
from tests.sim.verbs.backups import AGENT
from tests.sim.verbs.guests import find_defined, find_qemu, with_files

BESIDE = "guest clone erp test network=br0"

CLONE = "guest clone web1 web2 --stopped"

UNFROZEN = "as after a power cut"


@pytest.fixture
def no_libguestfs(monkeypatch):
    programs.load()
    monkeypatch.setitem(programs.LIBRARIES, "guestfs", None)


def find_in_clone(monkeypatch, system):
    """Have libguestfs find such a system."""
    played = (system_identity, "renew", lambda *_arguments, **_options: system)
    monkeypatch.setattr(programs, "REPLACED", [*programs.REPLACED, played])


@pytest.mark.usefixtures("no_libguestfs")
def test_without_libguestfs_a_clone_needs_keep_identity():
    world = with_card()
    assert_refused(world, BESIDE, "apt install python3-guestfs")
    assert "test: running on" in world.kvmha("n1", f"{BESIDE} --keep-identity", rc=0).out


@pytest.mark.usefixtures("no_libguestfs")
def test_without_libguestfs_cloud_init_is_told_to_replace_the_host_keys():
    world = with_files()
    command, _machine = start_first_boot(world, "guest clone web1 new1 user=admin")
    seed = world.nodes["n1"].files.read(f"{SEEDS}/new1.iso").decode()
    parts = email.message_from_string(seed[seed.index("Content-Type: multipart") :]).get_payload()
    assert any(b"ssh_deletekeys: true" in part.get_payload(decode=True) for part in parts)
    assert "new1: running on" in world.finish(command).out


@pytest.mark.parametrize(
    "system", [System(obstacle="no system is found on its disks"), System(has_old_keys=True)], ids=["closed", "one key"]
)
def test_a_clone_whose_identity_was_not_renewed_is_never_started(monkeypatch, system):
    world = with_card()
    find_in_clone(monkeypatch, system)
    done = world.kvmha("n1", f"{BESIDE} --json", rc=0)
    assert HOST_KEYS in json.loads(done.out)["not_renewed"]
    assert "test: stays stopped, as it may have the identity of erp" in done.out + done.err
    assert "test: unchanged, stopped" in world.kvmha("n1", BESIDE, rc=0).out
    world.settle()
    assert (bool(find_defined(world, "test")), find_qemu(world, "test")) == (True, None)
    assert "test: running on" in world.kvmha("n1", "guest start test", rc=0).out


def test_a_clone_whose_cloud_init_sets_no_addresses_stays_stopped(monkeypatch):
    world = with_card()
    world.guests.allow("test", END)
    find_in_clone(monkeypatch, System(cloud_init=CloudInit(is_installed=True, ignores_addresses=True), takes_seed=True))
    assert "would answer at the addresses of erp" in world.kvmha("n1", "guest clone erp test address=dhcp", rc=0).out


def note_frozen(monkeypatch, world, owner, name, guest):
    """Return a list that tells of each call of a method whether the guest was frozen then."""
    method = getattr(owner, name)
    noted = []

    def note(*arguments):
        noted.extend(each.is_frozen for each in invariants.find_qemus(world) if each.name == guest)
        return method(*arguments)

    monkeypatch.setattr(owner, name, note)
    return noted


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_a_guest_on_drbd_is_frozen_while_its_disks_are_captured(monkeypatch, node):
    world = pair.pair()
    noted = note_frozen(monkeypatch, world, DrbdStorage, "capture", "web1")
    assert UNFROZEN not in world.kvmha(node, CLONE, rc=0).out
    origin = find_qemu(world, "web1")
    assert (noted, origin.is_frozen, origin.is_executing) == ([True, True], False, True)


@pytest.mark.parametrize("field", ["", "backup.freeze=false"])
def test_a_guest_that_is_copied_is_frozen_unless_its_field_forbids_it(monkeypatch, field):
    world = clusters.empty_nodes()
    clusters.add_guest(world, "n1", "web1", "raw", fields=f"prefers=n1 {field}", devices=AGENT)
    noted = note_frozen(monkeypatch, world, GuestBackup, "start_backup", "web1")
    assert (UNFROZEN in world.kvmha("n1", CLONE, rc=0).out) == bool(field)
    assert (noted, find_qemu(world, "web1").is_frozen) == ([not field], False)


def test_a_guest_without_an_agent_is_cloned_and_that_is_said():
    world = pair.pair()
    world.part(Habits).lack_agent.add("web1")
    assert UNFROZEN in world.kvmha("n1", CLONE, rc=0).out


def test_an_agent_that_hangs_in_the_freeze_is_thawed_when_it_answers(monkeypatch):
    world = pair.pair()
    ask_agent = Qemu.ask_agent

    def hang_in_freeze(qemu, request):
        answer = None if qemu.is_frozen else ask_agent(qemu, request)
        return None if qemu.is_frozen else answer

    with monkeypatch.context() as patch:
        patch.setattr(Qemu, "ask_agent", hang_in_freeze)
        assert UNFROZEN in world.kvmha("n1", CLONE, rc=0).out
        assert find_qemu(world, "web1").is_frozen
    world.sleep(10)
    assert not find_qemu(world, "web1").is_frozen


def test_the_origin_is_thawed_though_the_node_of_the_command_dies():
    world = pair.pair()
    with held_at_call(world, CLONE, DrbdStorage, "capture", node="n2"):
        (origin,) = invariants.find_qemus(world)
        assert origin.is_frozen
        invariants.cut_power(world, world.nodes["n2"])
        world.sleep(120)
        assert (origin.is_frozen, origin.is_executing) == (False, True)


def test_a_clone_on_drbd_keeps_its_disks_for_its_identity_and_its_first_boot():
    world = pair.pair()
    world.guests.allow("web2", END)
    done = world.kvmha("n1", "guest clone web1 web2 user=admin", rc=0)
    assert "has its own UUID, MAC addresses, machine-id, ssh host keys" in done.out
    assert "web2: running on" in done.out


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_a_node_is_not_drained_during_a_first_boot(node):
    world = pair.pair()
    command, _machine = start_first_boot(world, "guest clone web1 new1 user=admin")
    boot = find_qemu(world, "new1")
    boot.pause()
    assert "new1: another command works on it: guest clone" in world.kvmha(node, "drain n1", rc=2).err
    boot.shut_down()
    world.finish(command)
