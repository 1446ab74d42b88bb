"""What libvirt is asked about a node, as its binding has it."""

from __future__ import annotations

from types import SimpleNamespace

from kvmha.tools.libvirt import Libvirt
from tests.fakes import FakeHost

CELLS = {0: {2048: 100}, 1: {2048: 412}}


def free_pages(sizes, start, count, _flags):
    """Answer as virHostMemGetFreePages of libvirt 11.3: -1 is the whole node."""
    if sizes != [2048]:
        raise ValueError("no such size")
    if start == -1:
        return {-1: {2048: sum(cell[2048] for cell in CELLS.values())}}
    return {number: CELLS[number] for number in range(start, start + count)}


def test_huge_pages_of_all_numa_cells_are_counted(monkeypatch):
    connection = SimpleNamespace(isAlive=lambda: True, getFreePages=free_pages)
    binding = SimpleNamespace(open=lambda _uri: connection, libvirtError=ValueError)
    monkeypatch.setattr("kvmha.tools.libvirt.connection.binding", lambda: binding)
    asked = Libvirt(FakeHost(), "qemu:///system", lambda: 20.0)
    assert asked.free_pages_mib((2048, 1048576)) == {2048: 1024.0, 1048576: 0.0}


def guest(state, operation=None):
    """Return a domain with a job; of one that comes libvirt 9.0 and later refuse to tell the job on its target."""

    def stats():
        if operation is None:
            raise ValueError("migration statistics are available only on the source host")
        return {"operation": operation}

    return SimpleNamespace(state=lambda: state, jobStats=stats)


def test_moves_are_counted_where_they_begin_and_where_they_arrive(monkeypatch):
    running = (1, 1)
    comes = (3, 2)
    is_prepared = (3, 11)
    guests = [guest(running, 0), guest(running, 5), guest(running, 9), guest(comes), guest(is_prepared), guest(running)]
    connection = SimpleNamespace(isAlive=lambda: True, listAllDomains=lambda _flags: guests)
    binding = SimpleNamespace(open=lambda _uri: connection, libvirtError=ValueError, VIR_CONNECT_LIST_DOMAINS_ACTIVE=1)
    monkeypatch.setattr("kvmha.tools.libvirt.connection.binding", lambda: binding)
    assert Libvirt(FakeHost(), "qemu:///system", lambda: 20.0).count_migrations() == 3
