"""./dev bench failover: how long a guest is away when the power of its host is cut, in four configurations.

In one lab with a real cluster: the shell agents as pcs sets them up by default, the shell agents with our templates,
our agents with our templates, and the same with 200 definitions of guests in the cluster, by turns. It ends with 0 if
the guest and its address came back every time and never ran twice; times gate nothing, and the aims are printed beside
what was measured.
"""

from __future__ import annotations

import argparse
import json
import sys
from typing import TYPE_CHECKING

from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.lab import container
from kvmha.lab.guest import CONFIG_FOLDER
from kvmha.lab.lab import Lab
from kvmha.lab.plan import SIZES, LabError
from kvmha.record import Record, plain
from tests.bench import bench_runner, failover_tables
from tests.bench.failover_setups import SETUPS, SetupSwitcher
from tests.bench.power_cut import PowerCut, PowerCutter
from tests.bench.speed import median

if TYPE_CHECKING:
    from tests.bench.bench_runner import Say

PARTS = tuple(setup.key for setup in SETUPS)

ALONE = """\
import sys, time, libvirt
connection = libvirt.open("qemu:///system")
with open(sys.argv[1]) as definition:
    xml = definition.read()
for _ in range(5):
    begun = time.monotonic()
    domain = connection.createXML(xml, 0)
    print(time.monotonic() - begun)
    domain.destroy()
"""


class Result(Record):
    """All that one run has found."""

    suite: str
    nodes: int
    runs: int
    times: dict[str, str]
    """Corosync's times in each setup."""
    cuts: dict[str, tuple[PowerCut, ...]]
    """By the setup's key."""
    libvirt_alone: float | None
    """Seconds in which libvirt starts such a guest on a node that does nothing else, the middle of five."""

    @property
    def is_good(self) -> bool:
        """Tell whether all came back every time, and nothing ever ran twice."""
        every = [cut for cuts in self.cuts.values() for cut in cuts]
        return all(cut.answers is not None and cut.address is not None and not cut.ran_twice for cut in every)


def main(words: list[str]) -> int:
    """Run it and return the exit code: 0 if all came back every time, 2 if it could not be run."""
    return bench_runner.run(_run, _parser().parse_args(words))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="./dev bench failover", description=__doc__)
    parser.add_argument("--nodes", type=int, default=3, choices=SIZES, help="nodes of the lab (default: 3)")
    parser.add_argument("--runs", type=int, default=10, help="power cuts in each configuration (default: 10)")
    parser.add_argument(
        "--firmware",
        type=float,
        default=0,
        metavar="SECONDS",
        help="how long a node tests itself before it boots (default: 0). A real one takes minutes, and nobody else's "
        "processors; a node of a lab boots at once, on those of the others",
    )
    parser.add_argument("--minutes", type=float, help="begin no further round after so many minutes")
    parser.add_argument("--only", nargs="+", choices=PARTS, help="some of the configurations")
    bench_runner.add_lab_options(parser)
    return parser


def _run(args: argparse.Namespace, host: Host) -> int:
    if args.runs < 1:
        raise UserError(f"--runs: at least 1 power cut is needed, not {args.runs}")
    say = bench_runner.make_progress_printer(host, is_silent=args.json)
    with bench_runner.bench_lab(args, host, nodes=args.nodes) as lab:
        say(f"the lab {args.name} is up")
        host.write(f"{lab.plan.folder}/{container.FIRMWARE}", f"{args.firmware:g}\n")
        result = _measure(args, host, lab, say)
    if args.json:
        summary = plain(failover_tables.summaries(result.cuts))
        print(json.dumps({**plain(result), "summary": summary, "is_good": result.is_good}, indent=2))
    else:
        failover_tables.show(result)
    return 0 if result.is_good else 1


def _measure(args: argparse.Namespace, host: Host, lab: Lab, say: Say) -> Result:
    wardrobe = SetupSwitcher(lab)
    cutter = PowerCutter(host, lab)
    say("making the configurations")
    wardrobe.prepare()
    setups = [setup for setup in SETUPS if not args.only or setup.key in args.only]
    cuts: dict[str, list[PowerCut]] = {setup.key: [] for setup in setups}
    times = {}
    begun = host.now()
    for turn in range(args.runs):
        if args.minutes is not None and turn and host.now() - begun > args.minutes * 60:
            say(f"no further round after {args.minutes:g} minutes")
            break
        # By turns, so that whatever else the machine does meets all of them alike.
        for setup in setups:
            say(f"{turn + 1} of {args.runs}: the cluster takes up {setup.name}")
            wardrobe.apply(setup)
            times[setup.key] = wardrobe.token()
            cut = cutter.cut()
            cuts[setup.key].append(cut)
            say(f"    {times[setup.key]}; {failover_tables.told(cut)}")
            cutter.wait_whole()
    return Result(
        suite=args.suite,
        nodes=args.nodes,
        runs=min(map(len, cuts.values())),
        times=times,
        cuts={key: tuple(found) for key, found in cuts.items()},
        libvirt_alone=_libvirt_alone(lab),
    )


def _libvirt_alone(lab: Lab) -> float | None:
    """Measure it; at the end, for whoever has just started a guest does it faster. A failure spoils no other result."""
    definition = f"{CONFIG_FOLDER}/{lab.plan.guests[1].name}.xml"
    try:
        said = lab.run(lab.plan.nodes[-1].name, "python3", "-c", ALONE, definition, timeout=60).out
    except (CommandError, LabError):
        return None
    return median([float(line) for line in said.split()])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
