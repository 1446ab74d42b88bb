"""How long a guest's writes take while the other node backs it up, by turns with times without a backup."""

from __future__ import annotations

import tempfile
from pathlib import Path

from kvmha.host import Host
from kvmha.lab.lab import Lab, load_plan
from kvmha.lab.plan import make_plan
from tests.bench.speed import percentile
from tests.lab.drbd.pair import GUEST, Pair
from tests.lab.drbd.test_story import boot_of, move
from tests.lab.drbd.thin_pair import on_thin_volumes
from tests.lab.drbd.writer import in_network, service

ROUNDS = 3
REST_S = 40.0

WRITE = """\
import socket, sys, time
lines = socket.create_connection((sys.argv[1], int(sys.argv[2]))).makefile("rw")
lines.readline()
while True:
    begun = time.time()
    print("write 1 bench", file=lines, flush=True)
    if lines.readline() != "wrote 1\\n":
        sys.exit()
    print(begun, time.time() - begun, flush=True)
    time.sleep(0.02)
"""

# A snapshot has a device while it is read.
WATCH = """\
import glob, time
for wanted in (True, False):
    while bool(glob.glob("/dev/vg/*-kvmha-*")) != wanted:
        time.sleep(0.2)
    print(time.time(), flush=True)
"""

CHANGE = ("dd", "if=/dev/urandom", "of=/dev/drbd0", "bs=4M", "seek=1", "count=16", "oflag=direct")


def measure(host: Host, name: str) -> dict[str, float]:
    """Return by situation the milliseconds within which 99 of 100 writes were finished."""
    lab = Lab(host, make_plan(name, nodes=2, kernel="uml"))
    was_there = load_plan(host, name) is not None
    try:
        if not was_there:
            lab.up(lambda _phase, _text: None)
        with on_thin_volumes(Pair(lab, host)) as pair, tempfile.TemporaryDirectory() as folder:
            return _measure(pair, Path(folder))
    finally:
        if not was_there:
            lab.down()


def _measure(pair: Pair, folder: Path) -> dict[str, float]:
    host = pair.host
    (reader, home) = pair.nodes
    pair.wait("the guest answers", lambda: boot_of(pair))
    if pair.places(GUEST) != (home,):
        # The first node has the repository.
        move(pair, reader, home)
        pair.wait("the pair is well", pair.is_well)
    resting = []
    reading = []
    whole = []
    pids = [host.start(*in_network(pair, WRITE, *service(pair)), log=str(folder / "writes"))]
    try:
        for number in range(ROUNDS):
            pair.run(home, *CHANGE)
            log = folder / f"read{number}"
            pids.append(host.start(*pair.lab.enter_argv(reader, "python3", "-IS", "-c", WATCH), log=str(log)))
            host.sleep(REST_S)
            begun = host.wall_clock()
            pair.run(home, "kvmha", "backup", "run", GUEST, timeout=900)
            resting.append((begun - REST_S, begun))
            whole.append((begun, host.wall_clock()))
            reading.append(tuple(map(float, log.read_text().split())))
    finally:
        for pid in pids:
            host.end(pid)
    writes = [tuple(map(float, line.split())) for line in (folder / "writes").read_text().splitlines()]
    spans = {"no backup": resting, "while the other node reads": reading, "from the command's start to its end": whole}
    return {
        name: 1000 * percentile([took for at, took in writes if any(start <= at < end for start, end in times)], 0.99)
        for name, times in spans.items()
    }
