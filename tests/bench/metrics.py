"""./dev bench metrics: what a scrape costs with 30 guests on a node, beside Debian's exporter for libvirt.

In one lab with a real cluster of two nodes: both exporters are asked by turns, at rest and while another guest moves to
and fro. It ends with 0 if ours answered every time; times gate nothing, and the aims are printed beside what was
measured. The processor time is that of the exporter
with all that it starts, between scrapes too, as systemd counts it.
"""

from __future__ import annotations

import argparse
import base64
import json
import sys
import tempfile
import threading
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console
from rich.table import Table

from kvmha.host import CommandError, Host
from kvmha.lab.guest import CONFIG_FOLDER
from kvmha.record import Record, plain
from tests.bench import bench_runner
from tests.bench.bench_guests import IDLE, RESOURCE
from tests.bench.speed import Aim, median, percentile
from tests.bench.tables import aim_lines

if TYPE_CHECKING:
    from kvmha.lab.lab import Lab

PACKAGE = "prometheus-libvirt-exporter"
FOLDER = "/opt/bench-exporter"
OURS = "kvmha-exporter"
DEBIANS = "bench-libvirt-exporter"
PORTS = {OURS: 9664, DEBIANS: 9180}
"""Debian's is not at its own port: ours would leave libvirt's metrics to it."""

MOVED = "web1"
PAUSE_S = 5.0
"""Seconds between two scrapes: what ours has read serves all clients for that long."""

AIM_SECONDS = 0.3
AIM_PROCESSOR_MS = 60.0

DISK = f"{CONFIG_FOLDER}/bench.img"
DEVICES = f"""\
<disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='{DISK}'/><target dev='vda' bus='virtio'/>
      <readonly/></disk>
    <interface type='bridge'><source bridge='br0'/><model type='virtio'/><rom enabled='no'/></interface>
    <memballoon"""

# Only a guest that the agent knows of has metrics of its migrations and outages.
START = f"""\
set -e
truncate -s 1G {DISK}
for name; do
    export OCF_RESOURCE_INSTANCE="$name" OCF_RESKEY_config="{CONFIG_FOLDER}/$name.xml"
    virsh create "$OCF_RESKEY_config"
    /usr/lib/ocf/resource.d/kvmha/VirtualDomain start
done
"""

SCRAPE = """\
import json, subprocess, sys, time, urllib.request
ports, count, pause = json.loads(sys.argv[1])
def used(unit):
    command = ["systemctl", "show", "--property=CPUUsageNSec", "--value", unit]
    command += ["kvmha-collector"] * (unit == "kvmha-exporter")
    return sum(map(int, subprocess.run(command, capture_output=True, check=True).stdout.split())) / 1e6
scrapes, before = [], {unit: used(unit) for unit in ports}
for _ in range(count):
    for unit, port in ports.items():
        begun = time.monotonic()
        try:
            lines = urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10).read().count(b"\\n")
        except OSError:
            lines = 0
        scrapes.append({"exporter": unit, "lines": lines, "seconds": time.monotonic() - begun})
    time.sleep(pause)
    for scrape in scrapes[-len(ports) :]:
        now = used(scrape["exporter"])
        scrape["processor_ms"], before[scrape["exporter"]] = now - before[scrape["exporter"]], now
print(json.dumps(scrapes))
"""


class Scrape(Record):
    """One question to an exporter; one without lines was not answered within 10 s."""

    exporter: str
    lines: int
    seconds: float
    processor_ms: float


class Row(Record):
    """What was measured of one exporter."""

    exporter: str
    lines: int
    seconds: float
    """The middle."""
    seconds_95: float
    """95 % of the scrapes were faster."""
    processor_ms: float
    """The mean, as a scrape after a change of the cluster costs more than the others."""
    moving: int
    """Scrapes while a guest moved."""
    answered: int
    """How many of these were answered."""


def main(words: list[str]) -> int:
    """Run it and return the exit code: 2 if it could not be run."""
    parser = argparse.ArgumentParser(prog="./dev bench metrics", description=__doc__)
    parser.add_argument("--guests", type=int, default=30, help="guests on the node (default: 30)")
    parser.add_argument("--scrapes", type=int, default=70, help="scrapes of each exporter at rest (default: 70)")
    parser.add_argument("--moves", type=int, default=20, help="migrations of another guest (default: 20)")
    bench_runner.add_lab_options(parser)
    return bench_runner.run(_run, parser.parse_args(words))


def _run(args: argparse.Namespace, host: Host) -> int:
    say = bench_runner.make_progress_printer(host, is_silent=args.json)
    with bench_runner.bench_lab(args, host, nodes=2) as lab:
        node = lab.plan.nodes[0].name
        say(f"starting {args.guests} guests")
        _start_guests(lab, node, args.guests)
        _start_exporters(host, lab, node)
        say(f"{args.scrapes} scrapes at rest")
        _scrape(lab, node, 1)
        host.sleep(PAUSE_S)
        resting = _scrape(lab, node, args.scrapes, PAUSE_S)
        say(f"scrapes during {args.moves} migrations")
        moving = _scrape_during_moves(lab, node, args.moves)
    rows = tuple(summarize(exporter, resting, moving) for exporter in PORTS)
    if args.json:
        print(json.dumps({"rows": plain(rows), "aims": plain(aims(rows[0]))}, indent=2))
    else:
        _show(rows)
    return 0 if rows[0].answered == rows[0].moving else 1


def _start_guests(lab: Lab, node: str, count: int) -> None:
    """Start guests on a node and hand them to the cluster, which finds them running."""
    names = [f"bench{number:02}" for number in range(count)]
    resources = ""
    for number, name in enumerate(names):
        path = f"{CONFIG_FOLDER}/{name}.xml"
        xml = IDLE.format(name=name, uuid=f"6b766d68-6100-4000-8000-{number:012}").replace("<memballoon", DEVICES)
        for each in lab.plan.nodes:
            lab.write_file(each.name, path, xml)
        resources += RESOURCE.format(name=name, provider="kvmha", config=path)
    lab.run(node, "sh", "-c", START, "bench", *names, timeout=600)
    lab.run(node, "cibadmin", "--modify", "--xml-text", f"<resources>{resources}</resources>", timeout=60)
    lab.run(node, "crm_resource", "--wait", "--timeout", "300s", timeout=330)


def _start_exporters(host: Host, lab: Lab, node: str) -> None:
    """Start both exporters on a node. Raises CommandError."""
    with tempfile.TemporaryDirectory() as folder:
        host.run("sh", "-c", 'cd "$1" && apt-get download "$2"', "bench", folder, PACKAGE, timeout=120)
        (package,) = Path(folder).iterdir()
        # The nodes have no access to Debian's archive.
        content = base64.b64encode(package.read_bytes()).decode()
    # Not into /, where the package's folder lib would take the place of the link to usr/lib.
    unpack = 'mkdir -p "$1" && base64 -d > "$1/package.deb" && dpkg-deb --extract "$1/package.deb" "$1"'
    lab.run(node, "sh", "-c", unpack, "bench", FOLDER, timeout=120, given=content)
    lab.write_file(node, "/etc/default/kvmha-exporter", f"KVMHA_EXPORTER=127.0.0.1:{PORTS[OURS]}\n")
    lab.run(node, "systemctl", "restart", OURS, timeout=60)
    listen = f"--web.listen-address=127.0.0.1:{PORTS[DEBIANS]}"
    lab.run(node, "systemctl", "stop", DEBIANS, timeout=60, ok=None)
    lab.run(node, "systemd-run", f"--unit={DEBIANS}", f"{FOLDER}/usr/bin/{PACKAGE}", listen, timeout=60)
    until = host.now() + 60
    while not all(scrape.lines for scrape in _scrape(lab, node, 1)):
        if host.now() > until:
            raise CommandError(("exporters",), "do not answer")


def _scrape(lab: Lab, node: str, count: int, pause_s: float = 0.0) -> list[Scrape]:
    """Ask both exporters by turns."""
    order = json.dumps([PORTS, count, pause_s])
    done = lab.run(node, "/usr/bin/python3", "-c", SCRAPE, order, timeout=60 + count * (pause_s + 20))
    return [Scrape(**scrape) for scrape in json.loads(done.out)]


def _scrape_during_moves(lab: Lab, node: str, moves: int) -> list[Scrape]:
    """Ask both exporters without a pause while a guest moves to and fro."""
    errors: list[CommandError] = []

    def move() -> None:
        try:
            for _ in range(moves):
                target = next(each.name for each in lab.plan.nodes if each.name not in lab.guest_nodes(MOVED))
                lab.run(node, "kvmha", "migrate", MOVED, target, timeout=300)
        except CommandError as error:
            errors.append(error)

    mover = threading.Thread(target=move)
    mover.start()
    scrapes = []
    while mover.is_alive():
        scrapes += _scrape(lab, node, 1)
    if errors:
        raise errors[0]
    return scrapes


def summarize(exporter: str, resting: list[Scrape], moving: list[Scrape]) -> Row:
    """Return the figures of one exporter."""
    own = [scrape for scrape in resting if scrape.exporter == exporter]
    during_moves = [scrape for scrape in moving if scrape.exporter == exporter]
    seconds = [scrape.seconds for scrape in own]
    return Row(
        exporter=exporter,
        lines=max(scrape.lines for scrape in own),
        seconds=median(seconds),
        seconds_95=percentile(seconds, 0.95),
        processor_ms=sum(scrape.processor_ms for scrape in own) / len(own),
        moving=len(during_moves),
        answered=sum(scrape.lines > 0 for scrape in during_moves),
    )


def aims(ours: Row) -> tuple[Aim, ...]:
    """Return what was aimed at, and what came of it."""
    return tuple(
        Aim(what=what, aim=aim, measured=measured, is_reached=measured <= aim)
        for what, aim, measured in (
            ("seconds for 95 % of the scrapes, at most", AIM_SECONDS, ours.seconds_95),
            ("ms of processor time for a scrape, at most", AIM_PROCESSOR_MS, ours.processor_ms),
        )
    )


def _show(rows: tuple[Row, ...]) -> None:
    console = Console()
    table = Table("exporter", "lines", "seconds", "95 % below", "processor", "answered during migrations")
    for row in rows:
        table.add_row(
            row.exporter, str(row.lines), f"{row.seconds:.3f}", f"{row.seconds_95:.3f}", f"{row.processor_ms:.0f} ms",
            f"{row.answered} of {row.moving}",
        )  # fmt: skip
    console.print(table)
    for line in aim_lines(aims(rows[0])):
        console.print(line)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
