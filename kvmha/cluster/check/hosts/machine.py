"""Rules about the machine below the guests: processor, kernel, clock, and what it is short of."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.hosts.host_rule import for_each_host, known_hosts
from kvmha.cluster.check.rule import NODES, NOTE, WARNING, Rule, in_area
from kvmha.cluster.facts import Facts
from kvmha.policy.hosts.host_facts import HostFacts
from kvmha.problem import Problem
from kvmha.remedy import SHELL, advise_step
from kvmha.tools.packages.package_names import APT

MOST_STEAL_PERCENT = 10.0

MOST_STALL_PERCENT = {"full": 10.0, "some": 40.0}
"""At a tenth of the time in which nothing goes on, every second holds a stall that guests cannot hide. That at least
one process waits is usual: a backup alone makes a third of the time."""

SHORTAGES = {
    "memory": (
        "short of memory: guests are slow, and monitors may time out",
        "move a guest away from {node}; or find what uses the memory: systemd-cgtop",
    ),
    # A single guest that commits all the time makes an idle host wait as well (Linux, accounting/psi).
    "io": (
        "processes often wait for the disks: usual if one guest writes all the time; several such guests slow each "
        "other down",
        advise_step("iotop -o", "shows which guests write; if there are several, move one away", node="{node}"),
    ),
}
"""What a stall means and what to do, by resource."""

LEAVE_OUT = {
    "unattended-upgrades": """echo 'Unattended-Upgrade::Package-Blacklist { "corosync"; "pacemaker"; };' """
    "> /etc/apt/apt.conf.d/60kvmha",
    "dnf-automatic": "excludepkgs=corosync* pacemaker* in the section [base] of /etc/dnf/automatic.conf",
}
"""How each program that installs updates is kept from the cluster's packages."""

SLOW_CLOCKS = ("acpi_pm", "hpet", "jiffies", "pit", "refined-jiffies")


@for_each_host("steal_percent")
def _check_steal(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    if (host.steal_percent or 0.0) >= MOST_STEAL_PERCENT:
        yield Problem(
            subject=node,
            said="this host is a virtual machine, and loses processor time to other virtual machines: the "
            "cluster may fence the host during a pause",
            chain=f"{host.steal_percent:.0f} % steal time since the boot",
            by_hand=("reserve processors for this host on its hypervisor, or move the host to another hypervisor",),
        )


@for_each_host("stalls")
def _check_stalls(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for stall in host.stalls or ():
        if stall.percent >= MOST_STALL_PERCENT.get(stall.kind, 101.0):
            processes = "all processes" if stall.kind == "full" else "some processes"
            meaning, remedy = SHORTAGES[stall.resource]
            yield Problem(
                subject=node,
                said=meaning,
                chain=f"{processes} waited for {stall.resource} during {stall.percent:.0f} % of the last 5 minutes",
                by_hand=(remedy.format(node=node),),
            )


@for_each_host("clock_source")
def _check_slow_clock(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    if host.clock_source in SLOW_CLOCKS:
        yield Problem(
            subject=node,
            said="the kernel does not trust the processor's own clock, and reading the time is slow",
            chain=f"clock source {host.clock_source}; expected tsc",
            by_hand=(advise_step((*SHELL, "dmesg | grep -i tsc"), "says why; often an old BIOS", node=node),),
        )


@for_each_host("zoned_disks")
def _check_zoned_disk(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for disk in host.zoned_disks or ():
        name, _, model = disk.partition(" ")
        yield Problem(
            subject=node,
            said=f"{name} is written in zones, as shingled disks are: the random writes of guests stall the "
            "disk for seconds",
            chain=f"/sys/block/{name}/queue/zoned: {model}",
            by_hand=("use this disk for backups, and another disk for guests",),
        )


def _check_kernel_differs(facts: Facts) -> Iterator[Problem]:
    kernels = {node: host.kernel or "" for node, host in known_hosts(facts, "kernel")}
    if len(set(kernels.values())) > 1:
        for name in kernels:
            yield Problem(
                subject=name,
                said="different kernels: a guest may migrate in one direction only",
                chain=", ".join(f"{node}: {kernel}" for node, kernel in kernels.items()),
                by_hand=(
                    "reboot the nodes that wait for their new kernel, one after the other, each after kvmha drain",
                ),
            )


def _check_microcode_differs(facts: Facts) -> Iterator[Problem]:
    by_model: dict[str, dict[str, str]] = {}
    for node, host in known_hosts(facts, "microcode"):
        if host.microcode:
            by_model.setdefault(host.processor or "", {})[node] = host.microcode
    for model, versions in by_model.items():
        if len(set(versions.values())) > 1:
            for name in versions:
                yield Problem(
                    subject=name,
                    said="different microcode for the same processor, which may add or remove features: a guest may "
                    "migrate in one direction only",
                    chain=f"{model}: " + ", ".join(f"{node}: {version}" for node, version in versions.items()),
                    by_hand=(
                        "install the same microcode on all nodes (Debian: intel-microcode or amd64-microcode; RHEL: "
                        "microcode_ctl); then reboot them one after the other, each after kvmha drain",
                    ),
                )


@for_each_host("unattended_upgrades")
def _check_unattended_upgrades(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    for program in host.unattended_upgrades or ():
        yield Problem(
            subject=node,
            said="installs new versions of corosync and Pacemaker by itself: their packages restart the cluster "
            "under running guests, on all nodes in the same hour",
            chain=f"{program} is on, and does not leave out corosync and pacemaker",
            by_hand=(f"{LEAVE_OUT.get(program, f'turn {program} off')}   # on {node}; kvmha update installs them",),
        )


@for_each_host("has_cockpit_machines")
def _check_cockpit_machines(facts: Facts, node: str, host: HostFacts) -> Iterator[Problem]:
    if host.has_cockpit_machines:
        manager = next(each.package_manager for each in facts.nodes if each.host is host) or APT
        yield Problem(
            subject=node,
            said="Cockpit's page Virtual machines shuts down, migrates and changes guests without the cluster, "
            "which takes that for a failure",
            chain="cockpit-machines is installed",
            by_hand=(
                advise_step(
                    f"{manager} remove cockpit-machines", "cockpit-kvmha has a page for the cluster", node=node
                ),
            ),
        )


RULES = in_area(
    "machine",
    Rule(
        id="unattended-upgrades",
        severity=WARNING,
        needs=(NODES,),
        find=_check_unattended_upgrades,
        looks_at="Whether unattended-upgrades or dnf-automatic would install corosync or Pacemaker.",
        why="A node whose corosync restarts may be fenced.",
    ),
    Rule(
        id="cockpit-machines",
        severity=WARNING,
        needs=(NODES,),
        find=_check_cockpit_machines,
        looks_at="Whether Cockpit's page for libvirt is installed.",
        why="The cluster starts a guest again that was shut down or migrated there.",
    ),
    Rule(
        id="steal",
        severity=WARNING,
        needs=(NODES,),
        find=_check_steal,
        looks_at="Steal time: processor time that this host's hypervisor gave to other machines.",
        why="A host that waits for its processor passes the token too late.",
    ),
    Rule(
        id="stalls",
        severity=WARNING,
        needs=(NODES,),
        find=_check_stalls,
        looks_at="How long processes waited for memory and disks in the last five minutes.",
        why="Guests and their monitors are among the processes that wait.",
    ),
    Rule(
        id="zoned-disk",
        severity=WARNING,
        needs=(NODES,),
        find=_check_zoned_disk,
        looks_at="Disks that report being written in zones.",
        why="Zoned disks are made for long sequential writes.",
    ),
    Rule(
        id="microcode-differs",
        severity=WARNING,
        needs=(NODES,),
        find=_check_microcode_differs,
        looks_at="The microcode of nodes with the same processor.",
        why="QEMU refuses a guest whose processor features are missing.",
    ),
    Rule(
        id="slow-clock",
        severity=WARNING,
        needs=(NODES,),
        find=_check_slow_clock,
        looks_at="The kernel's clock source.",
        why="Databases and the network stack read the time very often.",
    ),
    Rule(
        id="kernel-differs",
        severity=NOTE,
        needs=(NODES,),
        find=_check_kernel_differs,
        looks_at="The kernels that the nodes run.",
        why="KVM of an older kernel may lack a feature that a guest uses.",
    ),
)
