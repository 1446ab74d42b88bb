"""kvmha lab: run a real cluster on this machine, made of containers and network namespaces."""

from __future__ import annotations

import argparse
import contextlib
import json
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from kvmha.cli import lab_demo
from kvmha.cli.arguments import add_change_options
from kvmha.cli.lab_progress import PhaseTimes, progress_printer
from kvmha.cli.output import ChangeReport, start_report
from kvmha.host import Host
from kvmha.policy.values.formats import format_list

if TYPE_CHECKING:
    from kvmha.lab.lab import Lab

    Subparsers = argparse._SubParsersAction[argparse.ArgumentParser]

DEFAULT_NAME = "lab"


def add(subparsers: Subparsers) -> None:
    """Add the parser of the verb and of the verbs below it."""
    parser = subparsers.add_parser(
        "lab",
        description="Run a real cluster on this machine: containers with corosync, Pacemaker, libvirt and QEMU "
        "guests, two links between them, and a management controller for each. Needs root; changes "
        "nothing outside its namespaces. Comes with the package kvmha-lab.",
    )
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    _add_up(verbs)
    _add_images(verbs)
    _add_lab_verbs(verbs)
    for name in ("up", "image", "box", "site", "down", "power", "cut", "heal", "blackout"):
        add_change_options(verbs.choices[name])
    lab_demo.add(verbs)


def _add_up(verbs: Subparsers) -> None:
    up = _add_verb(verbs, "up", _up, "create the lab and its cluster; repair a lab that exists")
    up.add_argument("--nodes", type=int, help="2 or 3 nodes (default: 3; 2 with --nfs)")
    up.add_argument("--suite", default="bookworm", help="Debian release of the nodes: bookworm, trixie or forky")
    up.add_argument(
        "--kernel",
        help="what the nodes run on: container (this machine's kernel, the default), uml (a kernel of their own by "
        "User Mode Linux, with DRBD and a watchdog; slower), or vagrant (virtual machines by Vagrant and "
        "libvirt; slower still without KVM)",
    )
    up.add_argument(
        "--vagrant", dest="kernel", action="store_const", const="vagrant", help="the same as --kernel vagrant"
    )
    up.add_argument(
        "--sbd",
        default="",
        metavar="WAY",
        help="how virtual machines fence themselves if a management controller does not answer: disk or diskless",
    )
    up.add_argument(
        "--nfs",
        action="store_true",
        help="add an NFS server outside of the cluster and a guest on it, and give the guest on DRBD UEFI and a TPM; "
        "implies --kernel uml",
    )
    up.add_argument(
        "--drbd-module",
        default="",
        metavar="FOLDER",
        help="use DRBD 9: the folder with drbd.ko and drbd_transport_tcp.ko, built for the nodes' kernel; a third node "
        "is then DRBD's tie-breaker; implies --kernel uml",
    )
    up.add_argument(
        "--rack",
        default="",
        metavar="WAY",
        help="give the nodes Redfish controllers and two power strips, and fence by: redfish (then the strips) or "
        "strips",
    )
    up.add_argument("--short-names", action="store_true", help="call the hosts n1 instead of n1.lab.example")
    up.add_argument("--quorum-device", action="store_true", help="add a virtual machine that votes as quorum device")
    up.add_argument(
        "--package", metavar="FILE", help="kvmha's Debian package for the nodes (default: the newest in dist/)"
    )
    up.add_argument(
        "--bare", action="store_true", help="create the nodes without a cluster; kvmha is installed only with --package"
    )


def _add_images(verbs: Subparsers) -> None:
    """Add the verbs that make only what a lab, or machines by hand, are made of."""
    help_text = "build the nodes' image (up does so if it is missing)"
    verb = verbs.add_parser("image", help=help_text, description=f"{help_text[0].upper()}{help_text[1:]}.")
    verb.add_argument("--suite", default="bookworm", help="Debian release of the nodes: bookworm, trixie or forky")
    verb.set_defaults(handler=_image)
    help_text = "build the box for virtual machines (up --vagrant does so if it is missing)"
    verb = verbs.add_parser("box", help=help_text, description=f"{help_text[0].upper()}{help_text[1:]}.")
    verb.add_argument("--suite", default="bookworm", help="Debian release of the machines: bookworm or trixie")
    verb.set_defaults(handler=_box)
    help_text = "write the files that vagrant up by hand needs: kvmha's package, guests, keys and cluster.yaml"
    verb = verbs.add_parser("site", help=help_text, description=f"{help_text[0].upper()}{help_text[1:]}.")
    verb.add_argument("folder", metavar="FOLDER", help="the folder to write to, such as vagrant/site")
    verb.add_argument("--nodes", type=int, default=2, help="2 or 3 machines (default: 2)")
    verb.add_argument("--suite", default="bookworm", help="Debian release of the machines: bookworm or trixie")
    verb.add_argument("--quorum-device", action="store_true", help="for one more machine, which votes as quorum device")
    verb.set_defaults(handler=_site)


def _add_lab_verbs(verbs: Subparsers) -> None:
    """Add the verbs for a lab that is there."""
    _add_verb(verbs, "down", _down, "remove the lab and everything that belongs to it")
    status = _add_verb(verbs, "status", _status, "show the nodes, their links, and where guests run")
    status.add_argument("--json", action="store_true", help="as JSON")
    shell = _add_verb(verbs, "shell", _shell, "run a shell, or a command, in a node")
    shell.add_argument("node", metavar="NODE")
    shell.add_argument(
        "command", metavar="COMMAND", nargs=argparse.REMAINDER, help="options of kvmha lab go before NODE"
    )
    power = _add_verb(verbs, "power", _power, "switch a node's power, without a shutdown")
    power.add_argument("node", metavar="NODE")
    power.add_argument(
        "state",
        choices=("off", "on", "cycle", "dead", "unplug"),
        help="dead: off, and the cluster cannot switch it on again; unplug: its management controller is off too, so "
        "that it cannot fence the node; on ends both",
    )
    cut = _add_verb(verbs, "cut", _cut, "cut a node's links; its management controller stays reachable")
    cut.add_argument("node", metavar="NODE")
    cut.add_argument("--link", type=int, choices=(0, 1), help="only this link")
    heal = _add_verb(verbs, "heal", _heal, "restore all links of a node")
    heal.add_argument("node", metavar="NODE")
    blackout = _add_verb(verbs, "blackout", _run_blackout, "drill a shutdown of the whole cluster, and its cold start")
    blackout.add_argument(
        "--apart", type=int, default=0, metavar="SECONDS", help="give the nodes their power so far apart (default: 0)"
    )
    blackout.add_argument(
        "--writes",
        metavar="GUEST",
        action="append",
        default=[],
        help="have this guest write records to its disk, and check them afterwards (default: all guests on nodes with "
        "their own kernels; those in containers have no disk)",
    )
    console = _add_verb(verbs, "console", _console, "connect to the console of a guest; Ctrl-] leaves it")
    console.add_argument("guest", metavar="GUEST")


def _add_verb(verbs: Subparsers, name: str, handler: Callable[..., int], help_text: str) -> argparse.ArgumentParser:
    parser = verbs.add_parser(name, help=help_text, description=f"{help_text[0].upper()}{help_text[1:]}.")
    parser.add_argument("--name", default=DEFAULT_NAME, help=f"name of the lab (default: {DEFAULT_NAME})")
    parser.set_defaults(handler=handler)
    return parser


def _up(args: argparse.Namespace, host: Host) -> int:
    from kvmha.lab.lab import Lab
    from kvmha.lab.plan import make_plan

    started_at = host.now()
    lab = Lab(
        host,
        make_plan(
            args.name,
            nodes=(2 if args.nfs else 3) if args.nodes is None else args.nodes,
            suite=args.suite,
            kernel=("uml" if args.nfs or args.drbd_module else "container") if args.kernel is None else args.kernel,
            nfs=args.nfs,
            drbd_modules=args.drbd_module,
            short_names=args.short_names,
            sbd=args.sbd,
            rack=args.rack,
            quorum_device=args.quorum_device,
        ),
    )
    nodes = [node.name for node in lab.plan.nodes]
    with _report(args, f"bring up the lab {args.name}: {', '.join(nodes)}", lab=args.name, nodes=nodes) as report:
        if args.dry_run:
            return 0
        with progress_printer() as progress:
            phases = PhaseTimes(host, progress)
            lab.up(phases, package=args.package, bare=args.bare)
        report.step(f"lab {args.name}: up after {host.now() - started_at:.0f} s: {', '.join(nodes)}")
        if phase_times := str(phases):
            report.step(f"phases: {phase_times}")
        report.step(
            f"see it: kvmha lab shell --name {args.name} n1 crm_mon -1; remove it: kvmha lab down --name {args.name}"
        )
    return 0


def _image(args: argparse.Namespace, host: Host) -> int:
    from kvmha.lab.lab import Lab
    from kvmha.lab.plan import make_plan

    started_at = host.now()
    lab = Lab(host, make_plan("image", suite=args.suite))
    with _report(args, f"build the image of {args.suite}, if it is missing", suite=args.suite) as report:
        if not args.dry_run:
            with progress_printer() as progress:
                built = lab.build_image(progress)
            report.step(f"image of {args.suite}: ready after {host.now() - started_at:.0f} s: {built.root}")
    return 0


def _site(args: argparse.Namespace, host: Host) -> int:
    from kvmha.lab import vagrant_site
    from kvmha.lab.host_requirements import missing_commands_error
    from kvmha.lab.plan import LabError

    if reason := missing_commands_error(host):
        raise LabError(reason)
    path = f"{args.folder}/site.tar"
    with _report(args, f"write {path}", file=path) as report:
        if not args.dry_run:
            with progress_printer() as progress:
                vagrant_site.make_site(
                    host,
                    args.folder,
                    nodes=args.nodes,
                    suite=args.suite,
                    quorum_device=args.quorum_device,
                    progress=progress,
                )
            report.step(f"wrote {path} for vagrant up")
    return 0


def _box(args: argparse.Namespace, host: Host) -> int:
    from kvmha.lab import vagrant_box
    from kvmha.lab.host_requirements import missing_commands_error, vagrant_error
    from kvmha.lab.plan import LabError, make_plan

    make_plan("box", suite=args.suite)
    if reason := missing_commands_error(host) or vagrant_error(host):
        raise LabError(reason)
    started_at = host.now()
    with _report(args, f"build the box of {args.suite}, if it is missing", suite=args.suite) as report:
        if not args.dry_run:
            with progress_printer() as progress:
                built = vagrant_box.ensure_box(host, args.suite, progress)
            report.step(f"box of {args.suite}: ready after {host.now() - started_at:.0f} s: {built.file}")
    return 0


def _down(args: argparse.Namespace, host: Host) -> int:
    from kvmha.lab.lab import remove_lab
    from kvmha.lab.plan import make_plan

    make_plan(args.name)
    with _report(args, f"remove the lab {args.name} completely", lab=args.name):
        if not args.dry_run:
            remove_lab(host, args.name)
    return 0


def _status(args: argparse.Namespace, host: Host) -> int:
    status = _find_lab(args, host).status()
    if args.json:
        print(json.dumps(status, indent=2))
        return 0
    for line in _status_lines(status):
        print(line)
    return 0


def _status_lines(status: dict[str, Any]) -> Iterator[str]:
    kind = "a cluster" if status["is_formed"] else "no cluster yet"
    yield f"lab {status['name']}: {status['suite']} ({status['kernel']}), {kind}"
    for node in status["nodes"]:
        cut = " ".join(f"link {link} cut" for link in node["cut_links"]) or "links up"
        bmc = f"BMC {node['bmc']}" if node["bmc_runs"] else "BMC stopped"
        bmc = bmc if node["has_mains"] else "no mains"
        yield f"  {node['name']}  power {node['power']:<3}  {' '.join(node['addresses'])}  {cut}  {bmc}"
    for server in status["servers"]:
        yield f"  {server['name']}  power {server['power']:<3}  {server['addresses'][0]}  outside of the cluster"
    for guest in status["guests"]:
        where = f"runs on {format_list(guest['nodes'])}" if guest["nodes"] else "not running"
        yield f"  {guest['name']}  {guest['address']}  {where}"
    yield f"  floating IP {status['floating_ip']}"


def _shell(args: argparse.Namespace, host: Host) -> int:
    return _find_lab(args, host).shell(args.node, *args.command)


def _power(args: argparse.Namespace, host: Host) -> int:
    return _change_node(args, host, f"switch ({args.state}) the power", lambda lab: lab.power(args.node, args.state))


def _cut(args: argparse.Namespace, host: Host) -> int:
    links = "all links" if args.link is None else f"link {args.link}"
    return _change_node(args, host, f"cut {links}", lambda lab: lab.cut(args.node, args.link))


def _heal(args: argparse.Namespace, host: Host) -> int:
    return _change_node(args, host, "restore all links", lambda lab: lab.heal(args.node))


def _change_node(args: argparse.Namespace, host: Host, action: str, change: Callable[[Lab], None]) -> int:
    lab = _find_lab(args, host)
    with _report(args, f"{action} of {lab.plan.node(args.node).name}", lab=args.name, node=args.node):
        if not args.dry_run:
            change(lab)
    return 0


@contextlib.contextmanager
def _report(args: argparse.Namespace, action: str, **result: object) -> Iterator[ChangeReport]:
    """Say in a dry run what would be done, and print the result if the work ends without an error."""
    report = start_report(args)
    if args.dry_run:
        report.step(f"would {action}")
    yield report
    report.finish(**result)


def _console(args: argparse.Namespace, host: Host) -> int:
    return _find_lab(args, host).console(args.guest)


def _find_lab(args: argparse.Namespace, host: Host) -> Lab:
    from kvmha.lab.lab import find_lab

    return find_lab(host, args.name)


def _run_blackout(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.lab_blackout import run

    return run(args, host)
