"""The played calls of kvmha's hook beside those of libvirt 9.0, through the real packaging/libvirt-hook/kvmha.

A recorder stands in for the handler. Where it is to refuse it runs the real one, which finds no cluster.
"""

from __future__ import annotations

import re
import sys
import threading
from pathlib import Path

import pytest

from kvmha import DUAL_PRIMARY_MARKS
from kvmha.host import Host
from kvmha.resources.virtual_domain.disks import drbd_disks
from kvmha.tools.qemu import qemu_process
from tests import private_libvirt
from tests.sim.contract.test_libvirt import BALLAST, MIB, URI, WEB1, Played, Real, two_nodes
from tests.sim.contract.two_hosts import assert_same, run_played
from tests.sim.programs import PROGRAMS
from tests.sim.system_calls import CHECKOUT
from tests.sim.tools import libvirt_hooks

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]

RECORDER = """\
import os, subprocess, sys
xml = sys.stdin.read()
with open("{folder}/call-%02d" % sum(name.startswith("call-") for name in os.listdir("{folder}")), "w") as file:
    file.write("{node} " + " ".join(sys.argv[1:]) + "\\n" + xml)
if os.path.exists("{folder}/refuse"):
    sys.exit(subprocess.run(["{checkout}/handlers/libvirt-hook", *sys.argv[1:]], input=xml, text=True).returncode)
"""

INSTALL = """\
echo 'host_uuid = "00000000-0000-4000-8000-00000000000{number}"' >> etc/libvirtd.conf
install -D {hook} etc/hooks/qemu.d/kvmha
mkdir -p run/kvmha/drbd-window
touch run/kvmha/drbd-window/r0
"""


def migrations(bench):
    host = bench.host
    folder = bench.folder
    libvirt = bench.libvirt
    here = bench.connection
    there = libvirt.open(bench.peer_uri)
    seen = set()
    flags = libvirt.VIR_MIGRATE_LIVE | libvirt.VIR_MIGRATE_UNSAFE
    fast = {"migrate_uri": f"unix://{folder}/memory"}

    def read_calls():
        names = [name for name in host.list_names(folder) if name.startswith("call-") and name not in seen]
        seen.update(names)
        texts = (host.read(f"{folder}/{name}").partition("\n") for name in names)
        return [(call, qemu_process.parse_drbd_mark(xml)) for call, _, xml in texts], bench.find_state(there)

    def migrate(bandwidth=1000):
        handle = libvirt.open(URI).lookupByName("web1")
        try:
            return bool(handle.migrate3(libvirt.open(bench.peer_uri), {**fast, "bandwidth": bandwidth}, flags))
        except libvirt.libvirtError as error:
            words = re.sub(r"\(LC_ALL=.*? /etc/", "(/etc/", " ".join(str(error).split()))
            return error.get_error_code(), error.get_error_domain(), words, drbd_disks.explain_failure(words, "n2")

    host.write(f"{folder}/ballast", "x" * 13 * MIB)
    xml = bench.xml(bench.disk("a.qcow2")).replace("</domain>", BALLAST.format(f"{folder}/ballast"))
    domain = here.createXML(xml, 0)
    bench.product.mark_resource(WEB1, "web1", drbd=["r0", "r1"], source="n1")
    yield "started", read_calls()
    host.write(f"{folder}/refuse", "")
    yield "refused", migrate(), read_calls()
    host.remove(f"{folder}/refuse")
    answers = []
    thread = threading.Thread(target=lambda: answers.append(migrate(1)))
    thread.start()
    bench.wait(lambda: bench.product.progress(WEB1))
    yield "under way", read_calls(), domain.abortJob()
    thread.join()
    bench.wait(lambda: not bench.find_state(there))
    yield "aborted", answers, read_calls()
    host.rename(f"{folder}/a.qcow2", f"{folder}/away")
    yield "no disk there", migrate()[0], read_calls()
    host.rename(f"{folder}/away", f"{folder}/a.qcow2")
    yield "arrived", migrate(), read_calls()
    arrived = there.lookupByName("web1")
    type(bench.product)(host, bench.peer_uri, lambda: 60.0).mark_resource(WEB1, "web1")
    yield "no disks in its mark", bool(arrived.migrate3(here, {**fast, "bandwidth": 1000}, flags)), read_calls()
    domain.destroy()


def run_played_hook(folder, monkeypatch):
    world = two_nodes(folder)
    handler = PROGRAMS["libvirt-hook"]

    def record(process):
        host = process.node.host
        xml = process.read_input()
        number = sum(name.startswith("call-") for name in host.list_names(folder))
        host.write(f"{folder}/call-{number:02}", f"{process.node.name} {' '.join(process.argv[1:])}\n{xml}")
        if not host.exists(f"{folder}/refuse"):
            return 0
        real = process.node.spawn(process.argv, given=xml, play=handler)
        world.wait_until(lambda: not real.is_alive)
        sys.stderr.write(real.err.text())
        return real.rc

    monkeypatch.setitem(PROGRAMS, "libvirt-hook", record)
    for node in world.nodes.values():
        node.files.put(f"{DUAL_PRIMARY_MARKS}/r0", "")
    return run_played(lambda host, _folder: migrations(Played(host, folder, "qemu+tcp://n2/system")), folder, world)


def test_libvirt_calls_the_hook_as_the_played_one_does(tmp_path_factory, monkeypatch):
    if reason := private_libvirt.missing():
        pytest.skip(reason)
    folder = str(tmp_path_factory.mktemp("images"))
    hook = Path(CHECKOUT, "packaging/libvirt-hook/kvmha").read_text()
    played = run_played_hook(folder, monkeypatch)
    daemons = []
    try:
        for number in (1, 2):
            own = tmp_path_factory.mktemp("hook")
            (own / "recorder").write_text(RECORDER.format(folder=folder, node=f"n{number}", checkout=CHECKOUT))
            (own / "hook").write_text(hook.replace(libvirt_hooks.HANDLER, str(own / "recorder")))
            script = INSTALL.format(number=number, hook=own / "hook")
            daemons.append(private_libvirt.PrivateLibvirt(tmp_path_factory.mktemp("libvirt"), script))
        with daemons[0]:
            real = list(migrations(Real(Host(), folder, f"{URI}?socket={daemons[1].folder}/run/libvirt/libvirt-sock")))
    finally:
        for daemon in daemons:
            daemon.end()
    assert_same(played, real)
    mark = ("web1", "n1", ["r0", "r1"])
    assert real[-2][2][0] == [("n2 web1 migrate begin -", mark), ("n1 web1 release end -", mark)]
    assert real[1][1][3] == "n2: attrd_updater does not reach the cluster"
