"""The played services of guests and the programs that ask about the network, beside a kernel's in name spaces."""

from __future__ import annotations

import contextlib
import http.server
import os
import socket
import threading
import time

import pytest

from kvmha.host import Host
from kvmha.tools.network import ip_address, network_path, service_probe, ss
from tests import private_libvirt
from tests.contract.namespaces import Machine, Switch
from tests.sim.contract.two_hosts import assert_same, run_played
from tests.sim.tools import libvirt, network_paths, services
from tests.sim.world import World

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]

NODE = "10.77.0.11"
OTHER_NODE = "10.77.0.12"
GUEST = "10.77.0.51"
PORT = 8080


class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(self.server.status)
        self.end_headers()

    def log_message(self, *_words):
        pass


class RealGuest:
    """A machine on the node's switch, with a web server."""

    def __init__(self, switch, machine, stack):
        self.switch = switch
        self.machine = machine
        self.stack = stack
        self.server = None

    def start(self):
        self.switch.plug(self.machine, 51)

    def finish_boot(self):
        with private_libvirt.in_network_of(self.machine.pid):
            self.server = http.server.HTTPServer((GUEST, PORT), Page, bind_and_activate=False)
        # Not server_bind, which asks a resolver for its name.
        self.server.socket.bind((GUEST, PORT))
        self.server.server_activate()
        self.server.status = 200
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()
        self.stack.callback(self.end_service)

    def lose_database(self):
        self.server.status = 503

    def end_service(self):
        self.server.shutdown()
        self.server.server_close()

    def pause(self):
        self.switch.cut(51)


class PlayedGuest:
    def __init__(self, world):
        self.world = world
        self.services = world.part(services.Services)
        self.domain = None
        self.services.guests[GUEST] = "web1"

    def start(self):
        xml = private_libvirt.DOMAIN.format(name="web1", uuid="6a1f5c1e-0000-4000-8000-000000000001", disks="")
        self.domain = libvirt.open("qemu:///system").createXML(xml, 0)

    def finish_boot(self):
        self.world.sleep(services.BOOT_S)

    def lose_database(self):
        self.services.needs["web1"] = "db1"

    def end_service(self):
        self.services.dead.add(self.services.find_qemu("web1"))

    def pause(self):
        self.domain.suspend()


def probe(scheme, timeout):
    """Ask below the product's own timeout, which would race with that of the socket."""
    try:
        return service_probe._probe(service_probe.parse(f"{scheme}://{GUEST}:{PORT}"), GUEST, timeout)
    except OSError as error:
        return error.errno, error.strerror or str(error)


def life_of_a_service(guest):
    yield "no guest, until the kernel gives up", probe("tcp", 60.0)
    for name in ("start", "finish_boot", "lose_database", "end_service"):
        getattr(guest, name)()
        yield name, probe("tcp", 60.0), probe("http", 60.0)
    guest.pause()
    yield "paused", probe("tcp", 0.2), probe("http", 0.2)


def addresses_and_paths(host):
    def run(*argv):
        return host.run(*argv, timeout=60, ok=None)

    listed = run(*ip_address.ARGV).out
    yield "card", ip_address.parse_connected(listed), [each for each in ip_address.parse(listed) if "." in each.address]
    lines = [line.split() for line in run("ip", "-oneline", "address").out.splitlines()]
    yield "one line", [words[1:4] for words in lines if words[1:3] == ["eth0", "inet"]]
    yield "route", network_path.parse_route(run(*network_path.route_argv(OTHER_NODE)).out)
    yield "address", network_path.parse_lookup(run(*network_path.lookup_argv(OTHER_NODE)).out)
    done = run(*ss.orphaned_connections_argv(OTHER_NODE, 16509))
    yield "nothing on its way", done.rc, done.out


@pytest.fixture
def world():
    world = World()
    for name, address in (("n1", NODE), ("n2", OTHER_NODE)):
        world.add_node(name, (address,)).power_on()
    world.settle()
    return world


@pytest.fixture
def real_guest():
    """Have the test on a node, beside a guest that is not plugged in yet."""
    if os.geteuid() != 0:
        pytest.skip("only root has name spaces of its own")
    with contextlib.ExitStack() as stack:
        switch, node, guest = (stack.enter_context(contextlib.closing(kind())) for kind in (Switch, Machine, Machine))
        switch.plug(node, 11)
        stack.enter_context(private_libvirt.in_network_of(node.pid))
        yield RealGuest(switch, guest, stack)


def test_a_played_service_answers_as_a_real_one(world, real_guest):
    played = run_played(lambda _host, _folder: life_of_a_service(PlayedGuest(world)), "/root", world)
    assert_same(played, list(life_of_a_service(real_guest)))


@pytest.mark.usefixtures("real_guest")
def test_the_played_programs_tell_of_addresses_and_paths_as_the_real_ones(world):
    played = run_played(lambda host, _folder: addresses_and_paths(host), "/root", world)
    assert_same(played, list(addresses_and_paths(Host())))


@pytest.mark.usefixtures("real_guest")
def test_the_played_ss_tells_the_silence_of_a_connection_as_the_real_one():
    with socket.create_server((NODE, PORT)), socket.create_connection((NODE, PORT)):
        time.sleep(1.1)
        real = Host().run(*ss.STREAMS, timeout=60).out
    pid = os.getpid()
    silence_s = ss.silence_s(real, pid)
    assert 1 <= silence_s < 100
    played = network_paths.format_stream(pid, silence_s)
    assert ss.silence_s(played, pid) == silence_s
    assert ss.silence_s(played, pid + 1) is ss.silence_s(real, pid + 1) is None
