"""A played QEMU on a frozen disk, and a played file system that is full, beside real ones.

A frozen ext4 stands in for a suspended DRBD device: both hold the thread that submits a write, deaf to signals.
"""

from __future__ import annotations

import contextlib
import os
import re

import pytest

from kvmha.host import CommandTimeout, Host
from kvmha.tools.qemu import qemu_process
from tests.sim.contract import test_libvirt
from tests.sim.contract.test_libvirt import MIB, WEB1, daemons, two_nodes
from tests.sim.contract.two_hosts import assert_same, run_played
from tests.sim.guests import END

__all__ = ["daemons"]

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]

WRITER = bytes.fromhex(
    "31c08ec0fb"  # segment 0, interrupts on
    "b80103bb007cb90300ba8000cd13"  # write this sector to the third one of the first disk
    "f4ebef"  # wait for the timer, and again
).ljust(510, b"\0") + bytes.fromhex("55aa")

SILENCE_S = 10.0


class Real(test_libvirt.Real):
    def run(self, *argv, ok=(0,)):
        return self.host.run(*argv, timeout=120, ok=ok).out

    @contextlib.contextmanager
    def mounted(self):
        self.run("mkfs.ext4", "-q", "-b", "4096", f"{self.folder}.img", "16M")
        self.run("mount", "-o", "loop", f"{self.folder}.img", self.folder)
        try:
            self.host.write(f"{self.folder}/a.raw", WRITER.ljust(MIB, b"\0"))
            yield
        finally:
            self.run("umount", "--lazy", self.folder)

    @contextlib.contextmanager
    def frozen(self, domain):
        pid = qemu_process.read_status(self.host, WEB1).pid
        self.wait(lambda: domain.blockStats("vda")[2])
        self.run("fsfreeze", "--freeze", self.folder)
        try:
            self.wait(lambda: "D" in self.run("ps", "-L", "-o", "state=", "-p", str(pid)))
            yield
        finally:
            self.run("fsfreeze", "--unfreeze", self.folder)

    def fill(self):
        self.run("dd", "if=/dev/zero", f"of={self.folder}/filler", "bs=4k", "oflag=direct", ok=(1,))


class Played(test_libvirt.Played):
    mounted = contextlib.nullcontext

    @contextlib.contextmanager
    def frozen(self, _domain):
        disk = self.host.files.get(f"{self.folder}/a.raw").content
        disk.is_waiting = True
        yield
        disk.is_waiting = False

    def fill(self):
        self.host.files.fill(self.folder)


def start_writer(bench, options):
    xml = bench.xml(bench.disk("a.raw").replace("<driver ", f"<driver cache='none' {options} "))
    return bench.connection.createXML(xml.replace("<os>", "<iothreads>1</iothreads><os>"), 0)


def is_answered(bench, call, *arguments):
    try:
        bench.host.call_with_timeout(lambda: bench.ask(call, *arguments), what="libvirt", timeout=SILENCE_S)
    except CommandTimeout:
        return False
    return True


def monitor(bench):
    for options in ("io='native'", "io='threads'", "io='native' iothread='1'"):
        domain = start_writer(bench, options)
        with bench.frozen(domain):
            for name, *arguments in (("migrateSetMaxDowntime", 500, 0), ("diskErrors",), ("suspend",)):
                yield options, name, is_answered(bench, getattr(domain, name), *arguments), domain.controlInfo()[0]
        bench.wait(lambda: bench.find_state(bench.connection).state == "paused")
        yield options, "thawed", domain.destroy()


def end(bench):
    for options, is_asked in (("io='native'", False), ("io='native'", True), ("", False)):
        domain = start_writer(bench, options)
        pid = qemu_process.read_status(bench.host, WEB1).pid
        with bench.frozen(domain):
            if is_asked:
                yield "the first question", is_answered(bench, domain.diskErrors)
                yield "the second one", bench.ask(domain.diskErrors)[:2]
            yield "destroy", re.sub(r" \(held by .*?\)", "", str(bench.ask(domain.destroy)))
            process = bench.host.process(pid)
            # With I/O by threads the first thread is a zombie, and another one waits.
            yield "killed", process.state in "DZ", process.is_ending, bench.find_state(bench.connection)
        bench.wait(lambda: not bench.find_state(bench.connection) and not qemu_process.find_processes(bench.host, WEB1))


def full_file_system(bench):
    def attempt(call, name, *arguments):
        try:
            call(f"{bench.folder}/{name}", *arguments)
        except OSError as error:
            return name, error.errno
        return name, 0

    def append(path, count):
        with open(path, "ab") as file:
            file.write(bytes(count))

    bench.host.write(f"{bench.folder}/old", "text")
    bench.fill()
    yield os.statvfs(bench.folder).f_bavail
    for name, text in (("empty", ""), ("new", "text"), ("old", "more"), ("below/empty", "")):
        yield attempt(bench.host.write, name, text)
    yield attempt(os.mkdir, "folder")
    yield attempt(append, "old", 10)
    yield attempt(append, "old", 8192)


WAITS = pytest.mark.slow(rare="it waits for libvirt's timeouts, which change only with libvirt or QEMU")


@pytest.mark.parametrize("scenario", [full_file_system, *(pytest.param(each, marks=WAITS) for each in (monitor, end))])
@pytest.mark.timeout(900)
def test_a_played_disk_stalls_as_a_real_one_does(scenario, daemons, tmp_path_factory):
    def run(bench):
        with bench.mounted():
            return list(scenario(bench))

    folder = str(tmp_path_factory.mktemp("stalled"))
    world = two_nodes(folder)
    world.guests.allow(WEB1.name, END)
    played = run_played(lambda host, _folder: run(Played(host, folder, "")), folder, world)
    with daemons[0]:
        real = run(Real(Host(), folder, ""))
    assert_same(played, real)
