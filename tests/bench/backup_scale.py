"""What a first backup and a restore cost by the size of the disk and the distance of the repository."""

from __future__ import annotations

import contextlib
import http.client
import http.server
import os
import random
import shutil
import subprocess
import sys
import threading
import time
import uuid as uuids
from pathlib import Path
from typing import TYPE_CHECKING

from kvmha.actions.backup_store.store import store_view
from kvmha.features.backup.backup_job import Base, open_running_view
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from tests import private_libvirt
from tests.backup_workplace import MIB, Workplace

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.private_libvirt import PrivateLibvirt

DELAY_S = 0.2
SERVER = ("127.0.0.1", 8000)


class Row(Record):
    """One figure beside its peer's."""

    case: str
    value: float
    peer: str
    peer_value: float
    unit: str
    aim: float
    """The most that their ratio is to be."""
    memory_mib: int


def measure(workplace: Workplace, libvirt: PrivateLibvirt) -> list[Row]:
    """Return the rows for as much data as the workplace's disk is large."""
    chance = random.Random(2)
    for start in range(0, workplace.size, MIB):
        workplace.write(start, chance.randbytes(MIB))
    (small, small_back), (large, large_back) = (_there_and_back(workplace, libvirt, size) for size in ("10G", "1T"))
    path = workplace.repository("10G").repository
    near = _restore_by_restic(workplace, path)
    with _distant(path) as address:
        far_ours = _restore(workplace, address)
        far = _restore_by_restic(workplace, address)
    read, memory = _read_of_unchanged(workplace, libvirt)
    rows = (
        ("first backup, disk of 1 TiB", large, "of 10 GiB", small, 3.0),
        ("restore, disk of 1 TiB", large_back, "of 10 GiB", small_back, 3.0),
        ("restore", small_back, "restic restore", near, 1.1),
        (f"restore, {DELAY_S} s for each request", far_ours, "restic restore", far, 1.5),
    )
    timed = [
        Row(case=case, value=ours[0], peer=peer, peer_value=theirs[0], unit="s", aim=aim, memory_mib=ours[1])
        for case, ours, peer, theirs, aim in rows
    ]
    unchanged = Row(
        case="unchanged raw disk, a day later", value=read / MIB, peer="its data", peer_value=workplace.size / MIB,
        unit="MiB read", aim=0.05, memory_mib=memory,
    )  # fmt: skip
    return [*timed, unchanged]


def _start(libvirt: PrivateLibvirt, name: str, kind: str, path: Path) -> GuestIdentity:
    guest = GuestIdentity(name=name, uuid=str(uuids.uuid4()))
    disk = private_libvirt.DISK.format(format=kind, path=path, target="vda")
    Path(f"{libvirt.folder}/{name}.xml").write_text(
        private_libvirt.DOMAIN.format(name=name, uuid=guest.uuid, disks=disk)
    )
    libvirt.start(name)
    return guest


def _there_and_back(workplace: Workplace, libvirt: PrivateLibvirt, size: str) -> tuple[tuple[float, int], ...]:
    image = workplace.folder / f"{size}.qcow2"
    restic = workplace.repository(size)
    subprocess.run(["qemu-img", "convert", "-O", "qcow2", workplace.disk, image], check=True)
    subprocess.run(["qemu-img", "resize", "-q", image, size], check=True)
    # With a key as restic makes it, which takes half a second to open.
    restic.create()
    guest = _start(libvirt, size, "qcow2", image)

    def back_up() -> None:
        with open_running_view(workplace.host, guest) as (view, _check):
            store_view(workplace.host, restic, view.replace(guest="web1"))

    return _timed(back_up), _restore(workplace, restic.repository)


def _read_of_unchanged(workplace: Workplace, libvirt: PrivateLibvirt) -> tuple[int, int]:
    host = workplace.host
    restic = workplace.repository("10G")
    guest = _start(libvirt, "raw", "raw", workplace.disk)
    with open_running_view(host, guest) as (first, _check):
        backup, _cost = store_view(host, restic, first)
    host.wall_clock = lambda: time.time() + 86_400
    costs = []
    with open_running_view(host, guest, base=Base(id=backup.id, checkpoint=first.checkpoint)) as (second, _check):
        _seconds, memory = _timed(lambda: costs.append(store_view(host, restic, second)[1]))
    return costs[0].bytes_read, memory


def _restore(workplace: Workplace, address: str) -> tuple[float, int]:
    where = ("--repository", address, "--password-file", workplace.folder / "password")
    return _run_restore(workplace, sys.executable, "-m", "kvmha", "backup", "restore", "web1", *where, "--as")


def _restore_by_restic(workplace: Workplace, address: str) -> tuple[float, int]:
    where = ("--repo", address, "--password-file", workplace.folder / "password")
    return _run_restore(workplace, "restic", *where, "restore", "latest", "--tag", "kvmha-2", "--target")


def _run_restore(workplace: Workplace, *argv: object) -> tuple[float, int]:
    """Run it twice, so that each has its cache of the index; return the better run."""
    folder = workplace.folder / "restored"
    runs = []
    for _ in range(2):
        runs.append(_timed(lambda: subprocess.run([*argv, folder], check=True, capture_output=True)))
        shutil.rmtree(folder)
    return min(runs)


def _timed(call: Callable[[], object]) -> tuple[float, int]:
    """Return the seconds of a call, and the most MiB that this process and those that it starts had together."""
    os.sync()
    before = set(_descendants(os.getpid()))
    is_over = threading.Event()
    most = [0]

    def sample() -> None:
        while not is_over.wait(0.1):
            most[0] = max(most[0], sum(map(_resident, {os.getpid(), *_descendants(os.getpid())} - before)))

    threading.Thread(target=sample, daemon=True).start()
    begun = time.monotonic()
    call()
    is_over.set()
    return time.monotonic() - begun, most[0] // MIB


def _descendants(pid: int) -> Iterator[int]:
    with contextlib.suppress(OSError):
        for child in map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()):
            yield from (child, *_descendants(child))


def _resident(pid: int) -> int:
    with contextlib.suppress(OSError):
        return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    return 0


class _Delay(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def forward(self) -> None:
        time.sleep(DELAY_S)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with contextlib.closing(http.client.HTTPConnection(*SERVER)) as server:
            server.request(self.command, self.path, body, dict(self.headers))
            answer = server.getresponse()
            data = b"" if answer.getheader("Content-Length") else answer.read()
            self.send_response(answer.status)
            self.send_header("Content-Type", answer.getheader("Content-Type", ""))
            self.send_header("Content-Length", answer.getheader("Content-Length", str(len(data))))
            self.end_headers()
            self.wfile.write(data)
            shutil.copyfileobj(answer, self.wfile, MIB)

    do_GET = do_HEAD = do_POST = do_DELETE = forward

    def log_message(self, *_words: object) -> None:
        """Say nothing."""


@contextlib.contextmanager
def _distant(repository: str) -> Iterator[str]:
    """Give the address of a repository that answers each request late."""
    argv = ["rclone", "--quiet", "serve", "restic", "--addr", "{}:{}".format(*SERVER), repository]
    with subprocess.Popen(argv) as rclone, http.server.ThreadingHTTPServer(("127.0.0.1", 0), _Delay) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            time.sleep(2)
            yield f"rest:http://127.0.0.1:{proxy.server_port}/"
        finally:
            proxy.shutdown()
            rclone.kill()
