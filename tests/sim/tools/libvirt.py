"""libvirt's Python binding: connections and domains. Each call that changes something is a step, and so is ``open``."""

from __future__ import annotations

import functools
import sys
from types import SimpleNamespace
from urllib.parse import urlsplit

from tests.sim import programs
from tests.sim.node import MEMORY_KIB
from tests.sim.programs import NotPlayed
from tests.sim.system_calls import current
from tests.sim.tools import libvirt_xml
from tests.sim.tools.libvirt_constants import CONSTANTS, libvirtError
from tests.sim.tools.libvirt_processors import Processor, baseline
from tests.sim.tools.libvirtd import SOCKET, Libvirtd, StartRequest
from tests.sim.tools.qemu import format_argv

globals().update(CONSTANTS)
VIR = SimpleNamespace(**{name.removeprefix("VIR_"): value for name, value in CONSTANTS.items()})
programs.library("libvirt", sys.modules[__name__])

CONNECT_S = 130.0
"""After which the kernel gives up a connection that nobody answers."""

CPUS = 16


def __getattr__(name):
    if name.startswith("_"):
        raise AttributeError(name)
    raise NotPlayed(f"libvirt.{name}")


def registerErrorHandler(_handler, _context):
    pass


class Handle:
    """An object of the binding. ``resolve`` returns what it stands for in the daemon."""

    def __getattr__(self, name):
        raise (AttributeError if name.startswith("_") else NotPlayed)(f"libvirt: {type(self).__name__}.{name}")


def call(owner, *, step=False):
    """Make a function a method of a class of the binding; its first argument is what the object stands for."""

    def register(play):
        @functools.wraps(play)
        def method(handle, *arguments, **options):
            connection = handle.connection
            if step:
                connection.step(f"{play.__name__} {handle.label}".strip())
            connection.reach()
            try:
                return play(handle.resolve(), *arguments, **options)
            finally:
                connection.reach()

        setattr(owner, play.__name__, method)
        return play

    return register


class virConnect(Handle):
    """A connection of the process that runs, to the daemon of a node."""

    label = ""
    closes_aside = True
    """It has no end that could hang, so the product has nothing to wrap."""

    def __init__(self, node, *, is_read_only=False, path="libvirt"):
        self.path = path
        self.node = node
        self.world = node.world
        self.daemon = node.part(Libvirtd)
        self.process = node.world.process
        self.is_read_only = is_read_only
        self._start = self.daemon.starts
        self._is_closed = False

    @property
    def connection(self):
        return self

    def resolve(self):
        return self

    def isAlive(self):
        return int(not self._is_closed)

    def step(self, name):
        """Make a step. Raises libvirtError if the driver makes it fail."""
        if self.is_read_only:
            raise libvirtError("OPERATION_DENIED", f"read only access prevents {name}", "DOMAIN")
        if self.world.step(f"libvirt on {self.node.name}: {name}"):
            raise libvirtError("SYSTEM_ERROR", f"{name}: Input/output error")

    def reach(self):
        """Wait until the daemon is heard; without a keepalive that may be for ever. Raises libvirtError."""
        self.world.wait_until(
            lambda: self._is_closed or (self.daemon.hears(self.process, self.path) and not self.daemon.is_stuck)
        )
        if self._is_closed or not self.daemon.is_running or self.daemon.starts != self._start:
            self._is_closed = True
            raise libvirtError("SYSTEM_ERROR", "End of file while reading data: Input/output error", "RPC")


def open(uri, *, is_read_only=False):
    here = current.process.node
    address = urlsplit(uri)
    if not address.scheme.startswith("qemu") or address.path != "/system":
        raise NotPlayed(f"libvirt at {uri}")
    world = here.world
    name = address.hostname
    node = world.find_node(name) if name else here
    if node is None:
        raise libvirtError("SYSTEM_ERROR", f"Unable to resolve address '{name}': Name or service not known", "RPC")
    fails = world.step(f"libvirt on {node.name}: open")
    path = node.path_by(name, "libvirt")
    if not world.wait_until(lambda: world.can_reach(here, node, path), CONNECT_S):
        raise libvirtError("SYSTEM_ERROR", f"unable to connect to server at '{name}': Connection timed out", "RPC")
    if fails or not node.part(Libvirtd).is_running:
        raise libvirtError("SYSTEM_ERROR", f"Failed to connect socket to '{SOCKET}': Connection refused", "RPC")
    connection = virConnect(node, is_read_only=is_read_only, path=path)
    connection.reach()
    return connection


openReadOnly = functools.partial(open, is_read_only=True)


class virDomain(Handle):
    def __init__(self, connection, domain):
        self.connection = connection
        self.label = domain.name
        self._uuid = domain.uuid
        self._number = domain.number

    def resolve(self):
        domain = self.connection.daemon.domains.get(self._uuid)
        if domain is None:
            raise libvirtError("NO_DOMAIN", f"no domain with matching uuid '{self._uuid}' ({self.label})")
        return domain

    def name(self):
        return self.label

    def UUIDString(self):
        return self._uuid

    def ID(self):
        return self._number

    def connect(self):
        return self.connection


def answer(owner, **answers):
    """Add queries to a class of the binding, each a function of what the object stands for."""
    for name, play in answers.items():
        play.__name__ = name
        call(owner)(play)


def _refuse(kind, origin, thing):
    def look_up(_connection, *keys):
        raise libvirtError(kind, f"no {thing} '{keys[-1]}'", origin)

    return look_up


# ------------------------------------------------------------------- the node

answer(
    virConnect,
    getLibVersion=lambda _connection: 9000000,
    getVersion=lambda _connection: 7002000,
    getHostname=lambda connection: connection.node.name,
    getInfo=lambda _connection: ["x86_64", MEMORY_KIB // 1024, CPUS, 2400, 1, 1, CPUS, 1],
    getFreePages=lambda _connection, sizes, cell, _count, _flags: {cell: dict.fromkeys(sizes, 0)},
    listAllNetworks=lambda _connection, _flags: [],
    listAllSecrets=lambda _connection, _flags: [],
    networkLookupByName=_refuse("NO_NETWORK", "NETWORK", "network with matching name"),
    nwfilterLookupByName=_refuse("NO_NWFILTER", "NWFILTER", "nwfilter with matching name"),
    secretLookupByUsage=_refuse("NO_SECRET", "SECRET", "secret with matching usage"),
)


@call(virConnect)
def getMemoryStats(connection, _cell, _flags):
    used = sum(int(each.definition.findtext("memory")) for each in connection.daemon.domains.values() if each.qemu)
    return {"total": MEMORY_KIB, "free": max(MEMORY_KIB * 15 // 16 - used, 0), "buffers": 0, "cached": 0}


@call(virConnect)
def listAllInterfaces(connection, _flags):
    names = sorted({"lo", *connection.node.host.list_names("/sys/class/net")})
    return [SimpleNamespace(name=name.__str__) for name in names]


@call(virConnect)
def getCapabilities(_connection):
    return "<capabilities><host><cpu><maxphysaddr mode='emulate' bits='46'/></cpu></host></capabilities>"


@call(virConnect)
def getDomainCapabilities(connection, _emulator, _arch, machine, _kind, _flags):
    exact = libvirt_xml.find_machine(machine or "pc")
    if not exact:
        message = f"the machine '{machine}' is not supported by emulator '{libvirt_xml.EMULATOR}'"
        raise libvirtError("INVALID_ARG", message)
    cpu = connection.node.part(Processor).format_capabilities()
    return f"<domainCapabilities>\n  <machine>{exact}</machine>\n  {cpu}\n</domainCapabilities>\n"


@call(virConnect)
def baselineCPU(_connection, cpus, flags):
    return baseline(cpus, expands=bool(flags & VIR.CONNECT_BASELINE_CPU_EXPAND_FEATURES))


@call(virConnect)
def baselineHypervisorCPU(connection, _emulator, _arch, _machine, _kind, cpus, flags):
    return baselineCPU(connection, cpus, flags)


@call(virConnect)
def domainXMLToNative(connection, _format, xml, _flags):
    definition = connection.daemon.read_definition(xml)
    connection.daemon.check_definition(definition)
    return " ".join(format_argv(definition))


# --------------------------------------------------------- finding and making


def _look_up(connection, key, value):
    for domain in connection.daemon.domains.values():
        if getattr(domain, key) == value:
            return virDomain(connection, domain)
    raise libvirtError("NO_DOMAIN", f"no domain with matching {key} '{value}'")


answer(
    virConnect,
    lookupByName=lambda connection, name: _look_up(connection, "name", name),
    lookupByUUIDString=lambda connection, uuid: _look_up(connection, "uuid", uuid.lower()),
    listAllDomains=lambda connection, flags=0: [
        virDomain(connection, domain) for domain in connection.daemon.domains.values() if domain.qemu or not flags
    ],
)


def _wait_for_start(domain):
    domain.world.wait_until(lambda: not domain.is_starting or not domain.daemon.is_running)
    if domain.qemu is None:
        raise libvirtError("INTERNAL_ERROR", "qemu unexpectedly closed the monitor")
    return 0


@call(virConnect, step=True)
def createXML(connection, xml, flags=0):
    daemon = connection.daemon
    client = connection.process if flags & VIR.DOMAIN_START_AUTODESTROY else None
    request = StartRequest(daemon, xml, client, is_paused=bool(flags & VIR.DOMAIN_START_PAUSED))
    connection.world.wait_until(lambda: request not in daemon.requests)
    connection.reach()
    if request.error:
        raise request.error
    _wait_for_start(request.domain)
    return virDomain(connection, request.domain)


@call(virConnect, step=True)
def defineXML(connection, xml):
    definition = connection.daemon.read_definition(xml)
    domain = connection.daemon.add_domain(definition, must_be_inactive=False)
    domain.define(definition)
    return virDomain(connection, domain)


@call(virDomain, step=True)
def createWithFlags(domain, flags=0):
    if domain.qemu:
        raise libvirtError("OPERATION_INVALID", "domain is already running")
    domain.start(domain.config, is_paused=bool(flags & VIR.DOMAIN_START_PAUSED))
    return _wait_for_start(domain)


virDomain.create = virDomain.createWithFlags


@call(virDomain, step=True)
def undefineFlags(domain, _flags):
    if domain.config is None:
        raise libvirtError("OPERATION_INVALID", "cannot undefine transient domain")
    domain.undefine()
    return 0


@call(virDomain, step=True)
def setAutostart(domain, is_on):
    if domain.config is None:
        raise libvirtError("OPERATION_INVALID", "cannot set autostart for transient domain")
    domain.set_autostart(is_on)
    return 0


# --------------------------------------------------------------------- events


def virEventRegisterDefaultImpl():
    pass


def virEventRunDefaultImpl():
    """Wait for the next event of the QEMU that the process listens to, and tell it."""
    listener = current.process.listener
    listener.qemu.world.wait_until(lambda: len(listener.qemu.events) > listener.heard)
    listener.callback(listener.handle.connection, listener.handle, listener.qemu.events[listener.heard])
    listener.heard += 1
