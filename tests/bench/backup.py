"""./dev bench backup: the disk of a running guest backed up by kvmha, by restic alone, and by virtnbdbackup.

First all is new, then nothing has changed, then a hundredth was written in one place, and then as much in blocks of
64 KiB all over the disk. virtnbdbackup works on a second guest with the same disk: it wants no notes but its own.
A second table has first backups and restores by the disk's size, and from a distant repository.
"""

from __future__ import annotations

import argparse
import json
import random
import subprocess
import sys
import tempfile
import time
import uuid as uuids
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console
from rich.table import Table

from kvmha.actions.backup_store.store import store_view
from kvmha.errors import UserError
from kvmha.features.backup.backup_job import Base, open_running_view
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record, plain
from tests import private_libvirt
from tests.backup_workplace import MIB, Workplace, missing_parts
from tests.bench import backup_latency, backup_scale, bench_runner
from tests.bench.tables import WIDTH
from tests.private_libvirt import PrivateLibvirt

if TYPE_CHECKING:
    from kvmha.host import Host

BLOCK = 64 * 1024

OURS = "kvmha"
STREAM = "nbdcopy | restic backup --stdin"
PEER = "virtnbdbackup"

DEVICE = "/machine/peripheral/virtio-disk0/virtio-backend"


class Run(Record):
    """One backup."""

    way: str
    case: str
    seconds: float
    read: int
    stored: int


def main(words: list[str]) -> int:
    """Run it and return the exit code: 2 if it could not be run."""
    parser = argparse.ArgumentParser(prog="./dev bench backup", description=__doc__)
    parser.add_argument("--size", type=int, default=1024, metavar="MIB", help="size of the disk (default: 1024)")
    parser.add_argument(
        "--latency", action="store_true",
        help="instead: a guest's writes while the other node backs it up, on DRBD and thin volumes (ten minutes)",
    )  # fmt: skip
    parser.add_argument("--name", default="bench", help="name of the lab for --latency; one that is up is used")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    args = parser.parse_args(words)
    return bench_runner.run(_run_latency if args.latency else _run, args)


def _run_latency(args: argparse.Namespace, host: Host) -> int:
    times = backup_latency.measure(host, args.name)
    if args.json:
        print(json.dumps(times, indent=2))
        return 0
    table = Table("", "99 of 100 writes", "times that without a backup (aim 1.2)")
    for name, milliseconds in times.items():
        table.add_row(name, f"{milliseconds:.1f} ms", f"{milliseconds / times['no backup']:.2f}")
    Console(width=None if sys.stdout.isatty() else WIDTH).print(table)
    return 0


def _run(args: argparse.Namespace, host: Host) -> int:
    missing = [*missing_parts(), *filter(None, [private_libvirt.missing()])]
    missing += [program for program in (PEER, "nbdcopy", "rclone") if host.which(program) is None]
    if missing:
        raise UserError(f"missing: {', '.join(missing)}")
    if args.size < 64:
        raise UserError(f"--size: at least 64 MiB are needed, not {args.size}")
    with tempfile.TemporaryDirectory(prefix="kvmha-bench-") as folder:
        runs = _measure(Workplace(Path(folder), args.size * MIB))
    with tempfile.TemporaryDirectory(prefix="kvmha-bench-") as folder:
        rows = _measure_scale(Workplace(Path(folder), args.size * MIB))
    if args.json:
        print(json.dumps(plain([*runs, *rows]), indent=2))
        return 0
    table = Table(title=f"backups of a disk of {args.size} MiB, 40 % of it written")
    for column in ("", "by", "seconds", "read", "stored"):
        table.add_column(column, justify="left" if column in ("", "by") else "right")
    for run in runs:
        read = f"{run.read / MIB:.1f} MiB ({100 * run.read / args.size / MIB:.1f} %)"
        table.add_row(run.case, run.way, f"{run.seconds:.1f}", read, f"{run.stored / MIB:.1f} MiB")
    scale = Table("", "kvmha", "beside", "ratio", "aim", "memory", title=f"{args.size} MiB of data")
    for row in rows:
        ours = f"{row.value:.1f} {row.unit}"
        theirs = f"{row.peer}: {row.peer_value:.1f}"
        scale.add_row(
            row.case, ours, theirs, f"{row.value / row.peer_value:.2f}", str(row.aim), f"{row.memory_mib} MiB"
        )
    Console(width=None if sys.stdout.isatty() else WIDTH).print(table, scale)
    return 0


def _measure_scale(workplace: Workplace) -> list[backup_scale.Row]:
    libvirt = PrivateLibvirt(workplace.folder / "libvirt", "ip link set lo up")
    try:
        with libvirt, libvirt.in_network():
            return backup_scale.measure(workplace, libvirt)
    finally:
        libvirt.end()


def _measure(workplace: Workplace) -> list[Run]:
    chance = random.Random(1)
    size = workplace.size
    for start in range(0, size * 4 // 10, MIB):
        workplace.write(start, chance.randbytes(MIB))
    few = size // 100
    cases = {
        "first": [],
        "nothing changed": [],
        "1 % changed, in one place": [(size // 5, few)],
        "1 % changed, all over": [
            (place * BLOCK, BLOCK) for place in chance.sample(range(size // BLOCK), few // BLOCK)
        ],
    }  # fmt: skip
    stream_repository = workplace.make_repository("stream").repository
    runs: list[Run] = []
    libvirt = PrivateLibvirt(workplace.folder / "libvirt")
    try:
        with libvirt:
            ours, _peers = (_start_guest(libvirt, workplace, name) for name in ("ours", "peers"))
            base = None
            for case, parts in cases.items():
                for offset, length in parts:
                    _write(libvirt, workplace, chance.randbytes(length), offset)
                with open_running_view(workplace.host, ours, base=base) as (view, _check):
                    backup, cost = store_view(workplace.host, workplace.restic, view)
                    runs.append(
                        Run(way=OURS, case=case, seconds=cost.seconds, read=cost.bytes_read, stored=cost.bytes_stored)
                    )  # fmt: skip
                    runs.append(_stream(workplace, stream_repository, view.disks[0].source, case))
                base = Base(id=backup.id, checkpoint=view.checkpoint)
                runs.append(_run_peer(workplace, case))
    finally:
        libvirt.end()
    return runs


def _start_guest(libvirt: PrivateLibvirt, workplace: Workplace, name: str) -> GuestIdentity:
    """Start a guest that has a copy of the disk as a qcow2 image."""
    guest = GuestIdentity(name=name, uuid=str(uuids.uuid4()))
    path = f"{libvirt.folder}/{name}.qcow2"
    subprocess.run(["qemu-img", "convert", "-O", "qcow2", workplace.disk, path], check=True)
    disk = private_libvirt.DISK.format(format="qcow2", path=path, target="vda")
    definition = private_libvirt.DOMAIN.format(name=name, uuid=guest.uuid, disks=disk)
    Path(f"{libvirt.folder}/{name}.xml").write_text(definition)
    libvirt.start(name)
    return guest


def _write(libvirt: PrivateLibvirt, workplace: Workplace, data: bytes, offset: int) -> None:
    """Write to both guests' disks as the guests would."""
    source = workplace.folder / "data"
    source.write_bytes(data)
    for name in ("ours", "peers"):
        order = f'qemu-io -d {DEVICE} "write -s {source} {offset} {len(data)}"'
        libvirt.virsh("qemu-monitor-command", "--hmp", name, order)


def _stream(workplace: Workplace, repository: str, uri: str, case: str) -> Run:
    """Back the disk up as people do with restic alone."""
    password = workplace.folder / "password"
    restic = f"restic --json --repo {repository} --password-file {password} --cache-dir {workplace.folder}/cache"
    begun = time.monotonic()
    command = f"set -o pipefail; nbdcopy '{uri}' - | {restic} backup --stdin --stdin-filename vda"
    out = subprocess.run(["bash", "-c", command], check=True, stdout=subprocess.PIPE, text=True).stdout
    summary = json.loads(out.splitlines()[-1])
    stored = summary.get("data_added_packed", summary["data_added"])
    return Run(way=STREAM, case=case, seconds=time.monotonic() - begun, read=workplace.size, stored=stored)


def _run_peer(workplace: Workplace, case: str) -> Run:
    """Back the disk up by virtnbdbackup, which writes what it reads, uncompressed, to a new file each time."""
    folder = workplace.folder / "peer"
    before = _size(folder)
    level = "inc" if folder.exists() else "full"
    begun = time.monotonic()
    command = [PEER, "--noprogress", "--domain", "peers", "--level", level, "--output", folder]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise UserError(f"{PEER}: {done.stderr.strip().splitlines()[-1]}")
    seconds = time.monotonic() - begun
    stored = _size(folder) - before
    return Run(way=PEER, case=case, seconds=seconds, read=stored, stored=stored)


def _size(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
