"""The libvirt of each node, as the commands about guests see it."""

from __future__ import annotations

import os
from collections import defaultdict
from urllib.parse import urlsplit

import pytest

from kvmha.cluster.state import node_processors
from kvmha.policy.guests.guest import GuestState
from kvmha.tools import libvirt
from kvmha.tools.libvirt import (
    Domain,
    Folder,
    LibvirtUnreachable,
    PersistentDomain,
    definitions,
    device_changes,
    resize,
)
from kvmha.tools.libvirt.start_objects import Verdict


class LibvirtInMemory:
    """One node's libvirt. The node has the files of the host that asks, as on shared storage, and takes any guest."""

    def __init__(self):
        self.host = None
        self.domains = {}
        self.calls = []
        """What was changed."""
        self.lacked_files = set()
        self.lacked_objects = ()
        self.own_files = {}
        """Files that differ from those of the host that asks."""
        self.autostarted = set()
        self.free_mib = 4096.0
        self.is_silent = False

    def keep(self, *domains):
        """Have these domains and no others, and forget the calls."""
        self.domains = {domain.identity.name: domain for domain in domains}
        self.calls = []
        return self

    def _answer(self, value):
        if self.is_silent:
            raise LibvirtUnreachable("is not reachable")
        return value

    def domain_names(self):
        return self._answer(tuple(self.domains))

    def kept_domain(self, name):
        return self._answer(self.domains.get(name))

    def domain(self, guest):
        kept = self.kept_domain(guest.name)
        if kept is None:
            return None
        seen = GuestState(state="running" if kept.live_xml else "shut off", reason="")
        return Domain(
            identity=kept.identity, seen=seen, is_active=bool(kept.live_xml), is_persistent=kept.is_persistent
        )

    def persistent_domain(self, guest):
        kept = self.kept_domain(guest.name)
        if kept is None or not kept.is_persistent:
            return None
        starts = guest.name in self.autostarted
        return PersistentDomain(identity=kept.identity, xml=kept.xml, starts_with_host=starts, is_saved=kept.is_saved)

    def live_definition(self, guest):
        kept = self.kept_domain(guest.name)
        return "" if kept is None else kept.live_xml

    def judge_definition(self, _xml):
        return self._answer(Verdict())

    def exact_machine_type(self, _xml):
        return self._answer("pc-q35-7.2")

    def missing_machine_type(self, _xml):
        return self._answer("")

    def find_missing(self, needs, *, starts_resources):
        return self._answer(self.lacked_objects)

    def links(self):
        return self._answer(None)

    def read_folder(self, path):
        files = {*self.host.files, *self.own_files} - self.lacked_files
        names = tuple(os.path.basename(file) for file in files if os.path.dirname(file) == path)
        return self._answer(Folder(free_bytes=0, names=names))

    def read_file(self, path, *, limit):
        return self._answer(self.own_files.get(path, self.host.files.get(path)))

    def read_files(self, folder, pattern, *, limit):
        paths = [path for path in self.own_files if pattern.fullmatch(path.removeprefix(f"{folder}/"))]
        return self._answer(tuple(self.own_files[path] for path in paths))

    def remove_file(self, path):
        self.calls.append(self._answer(f"remove_file {path}"))

    def send_file(self, _fd, path, **_options):
        self.calls.append(self._answer(f"send_file {path}"))

    def disable_autostart(self, name):
        self.calls.append(self._answer(f"disable_autostart {name}"))

    def free_memory_mib(self):
        return self._answer(self.free_mib)

    def add_memory(self, guest, mib, slot):
        self.calls.append(self._answer(f"add_memory {guest.name} {mib} {slot}"))
        return True

    def set_vcpus(self, guest, count):
        self.calls.append(self._answer(f"set_vcpus {guest.name} {count}"))
        return True

    def define(self, _xml):
        """Choose no addresses: tests/sim/test_addresses.py has those."""
        raise libvirt.LibvirtError("says: this one defines nothing")

    def undefine(self, name):
        self.calls.append(self._answer(f"undefine {name}"))


@pytest.fixture
def libvirts(monkeypatch):
    """The libvirt of each node by its name, in place of the machine's own; this node is n1."""
    nodes = defaultdict(LibvirtInMemory)

    def connect(host, uri, _time_left):
        node = nodes[urlsplit(uri).hostname or "n1"]
        node.host = host
        return node

    def refuse_processor_queries(_host, _uri=""):
        raise LibvirtUnreachable("is not reachable")

    monkeypatch.setattr(node_processors, "connect", refuse_processor_queries)
    monkeypatch.setattr(libvirt, "import_binding", lambda: None)
    monkeypatch.setattr(libvirt, "Libvirt", connect)
    monkeypatch.setattr(device_changes, "DeviceChanges", connect)
    monkeypatch.setattr(resize, "GuestResize", connect)
    monkeypatch.setattr(definitions, "Definitions", connect)
    return nodes
