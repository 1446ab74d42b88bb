"""./dev bench drbd-failover: the failover of a guest with two disks, under the last release and under this tree.

One pair on User Mode Linux, before and after its upgrade. The time is that from the confirmed fencing until the
guest's start has succeeded, by the survivor's journal.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import tempfile
from pathlib import Path

from kvmha.host import Host
from kvmha.lab import kvmha_package
from kvmha.lab.plan import UML, make_plan
from kvmha.tools.systemd import cluster_log
from tests.bench import bench_runner
from tests.conftest import CHECKOUT
from tests.lab.drbd import earlier_pair
from tests.lab.drbd.recorder import RECORDER, fail_over
from tests.lab.earlier_release import LAST_RELEASE, build_release, install
from tests.lab.story_lab import StoryLab


def main(words: list[str]) -> int:
    """Run it and return the exit code."""
    parser = argparse.ArgumentParser(prog="./dev bench drbd-failover", description=__doc__)
    parser.add_argument("--runs", type=int, default=4, help="power cuts of each release (default: 4)")
    return bench_runner.run(_run, parser.parse_args(words))


def _run(args: argparse.Namespace, host: Host) -> int:
    lab = StoryLab(host, make_plan("bench", nodes=2, kernel=UML))
    results = {}
    try:
        with tempfile.TemporaryDirectory() as folder:
            pair = earlier_pair.set_up(lab, build_release(CHECKOUT, LAST_RELEASE, Path(folder)))
        results[LAST_RELEASE] = [measure_cut(pair) for _ in range(args.runs)]
        for node in pair.nodes:
            install(pair, node, kvmha_package.find_package(None))
        results["this tree"] = [measure_cut(pair) for _ in range(args.runs)]
    finally:
        lab.down()
    print(json.dumps({name: {"median_s": statistics.median(s), "cuts_s": s} for name, s in results.items()}, indent=2))
    return 0


def measure_cut(pair) -> float:
    """Cut the power of the guest's node, and return the seconds from its fencing until the guest runs again."""
    begun = pair.host.wall_clock()
    survivor = fail_over(pair)
    journal = pair.run(survivor, *cluster_log.since_argv(begun)).out.splitlines()
    events = [event for event in map(cluster_log.parse_event, journal) if event]
    fenced = next(event.at for event in events if event.kind == cluster_log.FENCING_CONFIRMED)
    started = next(event.at for event in events if (event.kind, event.subject) == (cluster_log.STARTED, RECORDER))
    print(f"{survivor}: {started - fenced:.1f} s", file=sys.stderr)
    return round(started - fenced, 1)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
