"""./dev bench commands: how long kvmha's commands take on a node, beside pcs, crm_mon and virsh.

All run by turns on one node of a real cluster. Times gate nothing; the aims are printed beside what was measured.
"""

from __future__ import annotations

import argparse
import json
import sys

from rich.console import Console
from rich.table import Table

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.record import Record, plain
from tests.bench import bench_runner, guest_commands
from tests.bench.speed import Aim, median
from tests.bench.tables import WIDTH, aim_lines

LARGE = "/run/200-guests"
HELPS = ("kvmha --version", "kvmha --help", "kvmha migrate --help")
STATUS = "kvmha status"
WHATIF = f"kvmha whatif --cib {LARGE}.xml kill n1"
COMMANDS = (*HELPS, STATUS, "pcs status", "crm_mon -1", "kvmha guest list", "virsh list", WHATIF)

SIMULATE = f"""\
set -e
cat > {LARGE}.yaml
rm -rf {LARGE}
kvmha cluster render {LARGE}.yaml --out {LARGE}
crm_simulate -x {LARGE}/cib.xml -u n1 -u n2 -u n3 --quorum true --simulate --save-output {LARGE}.xml
"""

# Runs in the node. A process that has ended and was not waited for still tells its own processor time (proc(5)).
MEASURE = """\
import json, os, subprocess, sys, time
runs = []
for command in sys.argv[1:]:
    begun = time.monotonic()
    process = subprocess.Popen(command.split(), stdout=subprocess.DEVNULL)
    os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
    seconds = time.monotonic() - begun
    ticks = open(f"/proc/{process.pid}/stat").read().rpartition(")")[2].split()[11:15]
    own, tools = (sum(map(int, part)) / os.sysconf("SC_CLK_TCK") for part in (ticks[:2], ticks[2:]))
    if process.wait() not in (0, 1):
        sys.exit(f"{command}: exited with {process.returncode}")
    runs.append([seconds, own, tools])
print(json.dumps(runs))
"""


class Row(Record):
    """The medians of one command, in seconds."""

    command: str
    seconds: float
    own: float
    """Processor time of the command itself."""
    tools: float
    """Processor time of the programs that it starts."""


def main(words: list[str]) -> int:
    """Run it and return the exit code: 2 if it could not be run."""
    parser = argparse.ArgumentParser(prog="./dev bench commands", description=__doc__)
    parser.add_argument("--runs", type=int, default=7, help="runs of each command (default: 7)")
    parser.add_argument(
        "--beside", action="append", default=[], metavar="COMMIT", help="also make guests with the kvmha of a commit"
    )
    bench_runner.add_lab_options(parser)
    return bench_runner.run(_run, parser.parse_args(words))


def _run(args: argparse.Namespace, host: Host) -> int:
    if args.runs < 1:
        raise UserError("--runs is at least 1")
    with bench_runner.bench_lab(args, host, nodes=3) as lab:
        lab.run("n1", "sh", "-c", SIMULATE, given=_large_cluster(), timeout=300)
        argv = ("/usr/bin/python3", "-c", MEASURE, *COMMANDS)
        # The first round fills the caches.
        rounds = [json.loads(lab.run("n1", *argv, timeout=600).out) for _ in range(args.runs + 1)][1:]
        changes = guest_commands.measure(lab, args.beside, args.runs)
    rows = {}
    for command, runs in zip(COMMANDS, zip(*rounds)):
        seconds, own, tools = (median(list(values)) for values in zip(*runs))
        rows[command] = Row(command=command, seconds=seconds, own=own, tools=tools)
    aims = tuple(
        Aim(what=f"{command}: seconds of its own processor time, at most", aim=aim, measured=rows[command].own,
            is_reached=rows[command].own <= aim)
        for command, aim in {**dict.fromkeys(HELPS, 0.2), STATUS: 0.5}.items()
    )  # fmt: skip
    aims += tuple(aim for commit in args.beside for aim in guest_commands.judge(changes, commit))
    if args.json:
        print(
            json.dumps({"rows": plain(list(rows.values())), "changes": plain(changes), "aims": plain(aims)}, indent=2)
        )
        return 0
    table = Table("command", "seconds", "processor: itself", "its tools")
    for row in rows.values():
        table.add_row(row.command, *(f"{value:.2f}" for value in (row.seconds, row.own, row.tools)))
    second = Table("command", "version", "seconds", "programs", "logins")
    for each in changes:
        second.add_row(each.command, each.version, f"{each.seconds:.2f}", f"{each.programs:g}", f"{each.logins:g}")
    Console(width=None if sys.stdout.isatty() else WIDTH).print(table, second, *aim_lines(aims), sep="\n")
    return 0


def _large_cluster() -> str:
    """Return a cluster.yaml with 200 guests on one of three nodes."""
    fencing = "{agent: fence_ipmilan, options: {ip: 198.51.100.%d, username: admin, password: bench}}"
    nodes = [f"  - {{name: n{n}, addresses: [192.0.2.{n}], fencing: {fencing % n}}}" for n in (1, 2, 3)]
    guests = [f"  - {{name: g{n}, config: /etc/kvmha/guests/g{n}.xml, memory: 512, prefers: n1}}" for n in range(200)]
    return "\n".join(["cluster: large", "nodes:", *nodes, "guests:", *guests, ""])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
