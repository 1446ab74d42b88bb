"""./dev bench site: the outage of a planned switch and of its way back, beside that of an earlier release.

Two clusters of two nodes, on a link with 20 ms each way; the releases take turns on them. A tenth of the guest's disk
holds data. The outage is told by QEMU's own events: from the guest's power-off until its processors run at the other
site. The median of some switches counts.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import re
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kvmha.host import Host
from kvmha.lab import guest as lab_guest
from tests.backups import linux_guests
from tests.bench import bench_runner
from tests.conftest import CHECKOUT
from tests.lab import earlier_release, small_guests
from tests.lab.cluster_site import SHARED, ClusterSites, two_clusters
from tests.lab.fresh_cluster import newest

EARLIER = earlier_release.LAST_RELEASE
THIS = "this tree"
GUEST = "rec1"
GUESTS = 10

WAYS = {"switch": "ab", "back": "ba"}
"""By the verb, the site that the guest leaves and the one that it comes to."""

UNIT = "bench-events"
EVENTS = "/run/bench-events"
LISTEN = (
    "systemd-run", "--quiet", "--collect", f"--unit={UNIT}", f"--property=StandardOutput=truncate:{EVENTS}",
    "stdbuf", "-oL", "virsh", "qemu-monitor-event", "--loop",
)  # fmt: skip
POWER_OFF = re.compile(rf"event SHUTDOWN at ([\d.]+) for domain '{GUEST}': .*guest-shutdown")
START = re.compile(rf"event RESUME at ([\d.]+) for domain '{GUEST}'")


def main(words: list[str]) -> int:
    """Run it and return the exit code."""
    parser = argparse.ArgumentParser(prog="./dev bench site", description=__doc__)
    parser.add_argument("--runs", type=int, default=3, help="switches by each release (default: 3)")
    parser.add_argument("--size", type=int, default=1, metavar="GIB", help="of the guest's disk (default: 1)")
    parser.add_argument("--beside", default=EARLIER, metavar="COMMIT", help=f"the other release (default: {EARLIER})")
    parser.add_argument("--loss", action="store_true", help="instead, how soon ten guests answer after a loss")
    return bench_runner.run(_run, parser.parse_args(words))


def _run(args: argparse.Namespace, _host: Host) -> int:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name, contextlib.redirect_stdout(sys.stderr):
        folder = Path(name)
        packages = {THIS: Path(newest(CHECKOUT))}
        if not args.loss:
            (folder / "earlier").mkdir()
            packages = {
                args.beside: earlier_release.build_release(CHECKOUT, args.beside, folder / "earlier"),
                **packages,
            }
        with two_clusters(folder, str(next(iter(packages.values())))) as sites:
            results = _measure_loss(sites) if args.loss else _measure_outages(sites, packages, args)
    print(json.dumps(results, indent=2))
    return 0


def _measure_outages(sites: ClusterSites, packages: dict[str, Path], args: argparse.Namespace) -> dict[str, object]:
    sites.add_recorder(GUEST, size_mib=args.size << 10, data_mib=(args.size << 10) // 10)
    sites.replicate()
    outages: dict[str, dict[str, list[float]]] = {verb: {release: [] for release in packages} for verb in WAYS}
    for _ in range(args.runs):
        for release, package in packages.items():
            install(sites, package)
            for verb in WAYS:
                outages[verb][release].append(measure_outage(sites, verb))
    ratios = {
        verb: round(statistics.median(seconds[THIS]) / statistics.median(seconds[args.beside]), 2)
        for verb, seconds in outages.items()
    }
    return {"outages_s": outages, f"{THIS} against {args.beside}": ratios}


def _run_on_nodes(sites: ClusterSites, site: str, *argv: str) -> str:
    cluster = sites.clusters[site]
    return "".join(cluster.run(node, *argv, timeout=300).out for node in cluster.nodes)


def install(sites: ClusterSites, package: Path) -> None:
    """Install a package on all nodes of both sites."""

    def install_at(site: str) -> None:
        cluster = sites.clusters[site]
        for node in cluster.lab.plan.nodes:
            earlier_release.install(cluster, node.name, package)

    with ThreadPoolExecutor() as threads:
        list(threads.map(install_at, sites.clusters))


def measure_outage(sites: ClusterSites, verb: str) -> float:
    """Move the guest, check that it has all its records, and return the seconds for which it did not run."""
    old, new = WAYS[verb]
    for site in sites.clusters:
        _run_on_nodes(sites, site, *LISTEN)
    sites.kvmha("b", "site", verb, GUEST)
    sites.check_goes_on(new, GUEST, sites.records(old, GUEST))
    script = f"systemctl stop {UNIT} && cat {EVENTS}"
    events = {site: _run_on_nodes(sites, site, "sh", "-c", script) for site in sites.clusters}
    seconds = min(map(float, START.findall(events[new]))) - min(map(float, POWER_OFF.findall(events[old])))
    print(f"{verb}: {seconds:.1f} s by QEMU's events")
    return round(seconds, 1)


def _measure_loss(sites: ClusterSites) -> dict[str, object]:
    """Return the time from the command until all guests answer. Each boots a Linux, on an emulated processor."""
    names = [f"app{number}" for number in range(GUESTS)]
    for number, name in enumerate(names):
        address = f"10.77.0.{60 + number}"
        linux_guests.write_disk(sites.folders["a"] / f"{name}.img", f"ip address add {address}/24 dev eth0")
        card = linux_guests.CARD.format(mac=f"52:54:00:50:00:{number:02x}", bridge="br0")
        xml = linux_guests.DOMAIN.format(
            name=name, uuid=small_guests.uuid_of(name), memory_mib=128, cpu=lab_guest.CPU_MODEL, devices=card
        )
        sites.add(xml.replace("/srv/", f"{SHARED}/"), f"service.probe=http://{address}/")
    sites.replicate()
    sites.cut_power()
    begun = time.monotonic()
    guests = sites.result("b", "site", "switch", *names, "--lost", "--confirm", "paris")["guests"]
    return {"guests that answer": sum(bool(each["service"]) for each in guests), "after_s": time.monotonic() - begun}


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
