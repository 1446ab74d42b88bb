"""The arguments of kvmha fence."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options, add_override_gate
from kvmha.policy.fencing import fencing_proof
from kvmha.policy.values.units import DAY_S

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host

DEFAULT_COUNT = 3


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "fence",
        description="Prove that fencing works, before it is needed.",
    )
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    prove = verbs.add_parser(
        "prove",
        help="try every path of every fence device",
        description="Query the power state of every fence device's target, by the real fence agent with the device's "
        "own options, from every node that may have to use it. No power is switched without --power-cycle, which "
        "runs the drill power-cut with all its gates. The cluster keeps the results, and they count for "
        f"{fencing_proof.FRESH_S / DAY_S:.0f} days (kvmha status). Exit code 0: every path is proven; "
        "1: one failed, or was not tried lately; 2: bad input.",
    )
    prove.add_argument("--node", metavar="NODE", help="only the paths that fence this node")
    prove.add_argument("--here", action="store_true", help="only the paths that this node would use")
    prove.add_argument("--show", action="store_true", help="try nothing, and show the last results")
    prove.add_argument(
        "--count",
        metavar="N",
        default=str(DEFAULT_COUNT),
        help=f"how often each path is tried, 1 to {fencing_proof.MOST_TRIES} (default: {DEFAULT_COUNT})",
    )
    _add_power_cycle(prove)
    add_change_options(prove)
    prove.set_defaults(handler=_run_fence)
    on = verbs.add_parser(
        "power-on",
        help="switch fenced nodes on that this node could not switch on before it lost its power",
        description="Switch on the nodes that were fenced in the seconds before this node lost its own power "
        "(kvmha-power-on.service does so after each boot). Exit code 0: done; 1: a node may still be without power.",
    )
    add_change_options(on)
    on.set_defaults(handler=_switch_on)


def _add_power_cycle(parser: argparse.ArgumentParser) -> None:
    """Add the options of a power cycle."""
    parser.add_argument(
        "--power-cycle",
        action="store_true",
        help="then run the drill power-cut with all its gates: the node of --node is switched off by its own device, "
        "the cluster fences it and runs its guests elsewhere, and the node returns",
    )
    parser.add_argument(
        "--level", metavar="N", help="for --power-cycle: the fencing level (default: the first that switches power)"
    )
    parser.add_argument(
        "--confirm", metavar="NODE", help="for --power-cycle: the name of the node that is switched off"
    )
    add_override_gate(parser, "for --power-cycle: run the drill although this gate is closed")
    parser.add_argument(
        "--description",
        metavar="cluster.yaml",
        help="the description of the cluster, for limits and services of guests",
    )


def _run_fence(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.failover.fence import handler

    return handler(args, host)


def _switch_on(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.failover.fence import switch_on

    return switch_on(args, host)
