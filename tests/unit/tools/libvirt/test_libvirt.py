"""Errors of libvirt 9.0 as they were seen, and what each says about a guest; calls that do not come back."""

from __future__ import annotations

import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest

from kvmha.host import CommandTimeout
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.libvirt import (
    Libvirt,
    LibvirtError,
    LibvirtLost,
    LibvirtSilent,
    LibvirtUnreachable,
    Migration,
    MigrationRefused,
)
from kvmha.tools.libvirt.connection import binding as real_binding
from tests.fakes import FakeHost

GUEST = GuestIdentity(name="web1", uuid="3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01")


class Refusal(Exception):
    """The binding's libvirtError: a text, a code and the part of libvirt that it comes from (virterror.h)."""

    def __init__(self, code, part, text):
        super().__init__(text)
        self.get_error_code = lambda: code
        self.get_error_domain = lambda: part


class Binding(SimpleNamespace):
    """The constants of the binding that are looked at, with their numbers of virterror.h."""

    VIR_ERR_INTERNAL_ERROR = 1
    VIR_ERR_NO_CONNECT = 5
    VIR_ERR_INVALID_CONN = 6
    VIR_ERR_SYSTEM_ERROR = 38
    VIR_ERR_RPC = 39
    VIR_ERR_AUTH_UNAVAILABLE = 79
    VIR_ERR_NO_DOMAIN = 42
    VIR_FROM_RPC = 7
    VIR_FROM_QEMU = 10
    VIR_FROM_REMOTE = 13
    libvirtError = Refusal


@pytest.fixture
def binding(monkeypatch):
    """Return a binding whose connection answers every look-up with the error that a test puts there."""
    found = Binding(error=None, open_error=None, is_alive=True, opened=[])

    def look_up(_text):
        raise found.error

    def connect(uri):
        found.opened.append(uri)
        if found.open_error:
            raise found.open_error
        return SimpleNamespace(isAlive=lambda: found.is_alive, lookupByUUIDString=look_up)

    found.open = connect
    monkeypatch.setattr("kvmha.tools.libvirt.connection.binding", lambda: found)
    return found


def connection(host=None):
    return Libvirt(host or FakeHost(), "qemu:///system", lambda: 20.0)


def test_no_such_domain_is_an_answer(binding):
    binding.error = Refusal(42, 10, "Domain not found: no domain with matching uuid")
    assert connection().domain(GUEST) is None


@pytest.mark.parametrize(
    ("ask", "answer"),
    [
        pytest.param(lambda libvirt: libvirt.create("<domain/>"), None, id="create"),
        pytest.param(lambda libvirt: libvirt.domain(GUEST), None, id="domain"),
        pytest.param(lambda libvirt: libvirt.live_definition(GUEST), None, id="live_definition"),
        pytest.param(lambda libvirt: libvirt.destroy(GUEST, timeout=10.0), None, id="destroy"),
        pytest.param(Libvirt.list_active, {}, id="list_active"),
        pytest.param(Libvirt.running_definitions, {}, id="running_definitions"),
    ],
)
def test_a_guest_that_ends_between_two_calls_is_not_there(binding, ask, answer):
    def gone(*_arguments):
        raise Refusal(42, 10, "Domain not found: no domain with matching uuid")

    domain = SimpleNamespace(
        name=lambda: GUEST.name, UUIDString=lambda: GUEST.uuid, state=gone, XMLDesc=gone, destroy=gone
    )
    binding.VIR_CONNECT_LIST_DOMAINS_ACTIVE = 1
    binding.open = lambda _uri: SimpleNamespace(
        isAlive=lambda: True,
        createXML=lambda _xml, _flags: domain,
        lookupByUUIDString=lambda _uuid: domain,
        listAllDomains=lambda _flags: [domain],
    )
    assert ask(connection()) == answer


def test_no_daemon_at_the_socket_is_no_answer(binding):
    binding.open_error = Refusal(
        38, 7, "Failed to connect socket to '/var/run/libvirt/libvirt-sock': No such file or directory"
    )
    with pytest.raises(LibvirtUnreachable, match=r"^libvirt is not reachable: Failed to connect socket"):
        connection().domain(GUEST)


@pytest.mark.parametrize(
    ("code", "part", "message"),
    [
        (5, 0, "no connection driver available for qemu:///system"),
        (1, 0, "internal error: unexpected QEMU URI path '/sytem', try qemu:///system"),
        (45, 18, "authentication failed: access denied by policy"),
    ],
)
def test_a_daemon_that_opens_no_hypervisor_says_nothing_of_its_guests(binding, code, part, message):
    binding.open_error = Refusal(code, part, message)
    with pytest.raises(LibvirtUnreachable, match=r"^libvirt is not reachable: "):
        connection().domain(GUEST)


CLOSED = (1, 7, "internal error: client socket is closed")


@pytest.mark.parametrize(
    ("here", "there", "error", "expected"),
    [
        pytest.param(True, True, CLOSED, MigrationRefused, id="all-was-heard"),
        pytest.param(True, False, CLOSED, LibvirtError, id="the-target-was-lost"),
        pytest.param(False, True, CLOSED, LibvirtLost, id="the-source-was-lost"),
        pytest.param(
            True,
            False,
            (78, 10, "operation aborted: migration out job: canceled by client"),
            MigrationRefused,
            id="aborted",
        ),
    ],
)
def test_only_a_move_of_which_the_end_was_heard_was_refused(binding, here, there, error, expected):
    def migrate(*_order):
        raise Refusal(*error)

    domain = SimpleNamespace(migrate3=migrate)
    source = SimpleNamespace(isAlive=lambda: here, lookupByUUIDString=lambda _uuid: domain)
    ends = {"qemu:///system": source, "qemu+tcp://n2/system": SimpleNamespace(isAlive=lambda: there)}
    binding.open = ends.__getitem__
    binding.VIR_MIGRATE_LIVE = 1
    binding.VIR_MIGRATE_PEER2PEER = 2
    binding.VIR_MIGRATE_ABORT_ON_ERROR = 4096
    with pytest.raises(LibvirtError) as caught:
        connection().migrate(GUEST, Migration(target_uri="qemu+tcp://n2/system"), timeout=10.0)
    assert caught.type is expected


def test_a_connection_that_broke_is_no_answer_and_is_made_anew(binding):
    binding.is_alive, binding.error = False, Refusal(1, 7, "internal error: client socket is closed")
    libvirt = connection()
    for _ in range(2):
        with pytest.raises(LibvirtUnreachable):
            libvirt.domain(GUEST)
    assert len(binding.opened) == 2


def test_a_target_that_refuses_the_connection_is_a_refusal_of_a_libvirt_that_answers(binding):
    # The code and the part are those of a missing daemon; the daemon here is alive and passes them on.
    binding.error = Refusal(38, 7, "unable to connect to server at '127.0.0.1:1': Connection refused")
    with pytest.raises(LibvirtError, match=r"^libvirt says: unable to connect") as caught:
        connection().domain(GUEST)
    assert not isinstance(caught.value, LibvirtUnreachable)


def test_a_refusal_keeps_the_connection(binding):
    binding.error = Refusal(55, 10, "Requested operation is not valid")
    libvirt = connection()
    for _ in range(2):
        with pytest.raises(LibvirtError, match="says: Requested operation is not valid"):
            libvirt.domain(GUEST)
    assert len(binding.opened) == 1


def test_a_call_that_does_not_come_back_is_silence_and_its_connection_is_left_to_it(binding, monkeypatch):
    host = FakeHost()
    libvirt = connection(host)
    binding.error = Refusal(42, 10, "Domain not found")
    assert libvirt.domain(GUEST) is None

    def hangs(call, *, what, timeout):
        raise CommandTimeout((what,), "did not answer")

    bounded = host.call_with_timeout
    monkeypatch.setattr(host, "call_with_timeout", hangs)
    with pytest.raises(LibvirtSilent, match=r"^libvirt at qemu:///system did not answer within 10 s$"):
        libvirt.domain(GUEST)
    monkeypatch.setattr(host, "call_with_timeout", bounded)
    assert libvirt.domain(GUEST) is None
    assert len(binding.opened) == 2


def test_nobody_waits_for_a_connection_that_does_not_close(monkeypatch):
    """Over a dead link libvirt waits for the other end's answer to that for ever."""
    link = threading.Event()
    closed = threading.Event()

    class Connect:
        def __del__(self):
            link.wait()
            closed.set()

    module = SimpleNamespace(virConnect=Connect, registerErrorHandler=lambda _handler, _context: None)
    monkeypatch.setitem(sys.modules, "libvirt", module)
    for _ in range(2):
        opened = real_binding().virConnect()
        del opened
    assert not closed.is_set()
    link.set()
    assert closed.wait(10.0)


def test_an_agent_finds_the_binding_beside_the_library_that_it_links_to(checkout, tmp_path):
    # As pip installs both into one folder; the system's own come first.
    (tmp_path / "kvmha").symlink_to(checkout / "kvmha")
    code = (
        f"import sys; sys.path.insert(0, {str(tmp_path)!r}); sys.modules['libvirt'] = None\n"
        "from kvmha.tools.libvirt import connection\n"
        "try: connection.binding()\n"
        "except connection.LibvirtMissing: print(sys.path[-1])"
    )
    done = subprocess.run(["/usr/bin/python3", "-IS", "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == str(checkout)
