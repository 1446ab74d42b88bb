"""A login and addresses for a clone, and for a stopped guest. tests/lab/test_cockpit_template.py has a real system."""

from __future__ import annotations

import pytest

from kvmha.features.guests import new_login
from kvmha.tools.guest_images import guest_cloud_init
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import target_role
from tests.sim import invariants, pair
from tests.sim.guests import STOP
from tests.sim.test_guest_create import SEEDS, start_first_boot
from tests.sim.tools.links import Links
from tests.sim.verbs.guests import IMAGE, find_qemu, with_files

SET = "guest set web1 user=admin"

WRITING_S = 120


@pytest.fixture
def writes(monkeypatch):
    """What libguestfs answers is the first item; each write is added."""
    answers = [""]

    def store_seed(sockets, make_files, *, has_address):
        answers.append(make_files(guest_cloud_init.CloudInit(is_installed=True)))
        return answers[0]

    monkeypatch.setattr(guest_cloud_init, "store_seed", store_seed)
    return answers


def stopped_on_drbd():
    world = pair.pair()
    world.guests.allow("web1", STOP)
    world.kvmha("n1", "guest stop web1", rc=0)
    return world


def start_writing(world, monkeypatch):
    """Return the command once it has the disks open, which it keeps for a while."""
    serve = new_login.serve_for_writing
    begun = []

    def serve_slowly(host, disks):
        begun.append(True)
        host.sleep(WRITING_S)
        return serve(host, disks)

    monkeypatch.setattr(new_login, "serve_for_writing", serve_slowly)
    command = world.start("n1", "kvmha", *SET.split())
    world.wait_until(lambda: begun or not command.is_alive)
    assert command.is_alive, command.err.text()
    return command


def enable(process):
    cib.apply_edit(process.node.host, lambda root: target_role.write(root, "web1", target_role.STARTED))


def test_a_clone_boots_with_its_address_and_another_address_is_another_order():
    world = with_files()
    for node in world.nodes.values():
        node.part(Links).add_bridge("br0")
    world.kvmha("n1", f"guest create base memory=1G vcpu=1 network=br0 disk=16M pool=one image={IMAGE} --stopped", rc=0)
    line = "guest clone base new1 user=admin gateway=192.0.2.1 address=192.0.2.8/24"
    command, machine = start_first_boot(world, line)
    seed = world.nodes["n1"].files.read(f"{SEEDS}/new1.iso").decode()
    assert ("192.0.2.8/24" in seed, machine.find("devices/interface/mac").get("address") in seed) == (True, True)
    assert "new1: running on" in world.finish(command).out
    assert "new1: unchanged" in world.kvmha("n1", line, rc=0).out
    assert "the cluster has it already" in world.kvmha("n1", line.replace("8/24", "9/24"), rc=2).err


def test_a_first_boot_says_what_it_waits_for_and_soon_why():
    world = with_files()
    command, _machine = start_first_boot(world, "guest clone web1 new1 user=admin --timeout 4")
    find_qemu(world, "new1").pause()
    said = world.finish(command).out
    assert "watch it with kvmha guest console new1 --vnc" in said
    assert "new1: waiting for cloud-init to power it off: 2 of 4 min" in said
    assert said.count("the image has no cloud-init") == 1


def test_a_guest_that_runs_is_refused_and_so_is_a_password_among_the_arguments(writes):
    world = pair.pair()
    assert "has to be stopped (kvmha guest stop web1)" in world.kvmha("n1", SET, rc=2).err
    assert "memory: cannot be set with a login" in world.kvmha("n1", f"{SET} memory=2G", rc=2).err
    assert "secret7" not in world.kvmha("n1", "guest set web1 password=secret7", rc=2).err
    assert "has no network interface" in world.kvmha("n1", f"{SET} address=dhcp", rc=2).err
    assert writes == [""]


def test_nobody_starts_the_guest_while_its_files_are_written(writes, monkeypatch):
    world = stopped_on_drbd()
    command = start_writing(world, monkeypatch)
    assert world.kvmha("n2", "guest start web1").rc == 2
    world.finish(world.nodes["n2"].spawn(["pcs"], play=enable))
    world.sleep(WRITING_S / 2)
    assert (command.is_alive, find_qemu(world, "web1")) == (True, None), world.story()
    assert world.finish(command).rc == 0
    assert "name: admin" in writes[1]["user-data"]
    world.wait_until(lambda: find_qemu(world, "web1"))


def test_a_start_gives_up_what_a_killed_command_has_left(writes, monkeypatch):
    world = stopped_on_drbd()
    start_writing(world, monkeypatch).end()
    world.sleep(120)
    assert "may not have got its new login" in " ".join(world.kvmha("n2", "status").out.split())
    assert "web1: running on" in world.kvmha("n2", "guest start web1", rc=0).out


def test_a_system_without_cloud_init_is_refused_and_a_dry_run_opens_nothing(writes):
    world = stopped_on_drbd()
    world.settle()
    before = invariants.describe_state(world)
    assert "would get user at its next start" in world.kvmha("n1", f"{SET} --dry-run", rc=0).out
    assert (writes, invariants.describe_state(world)) == ([""], before)
    writes[0] = "it has no cloud-init"
    assert "takes no login or address: it has no cloud-init" in world.kvmha("n1", SET, rc=2).err
    assert "web1: running on" in world.kvmha("n2", "guest start web1", rc=0).out
