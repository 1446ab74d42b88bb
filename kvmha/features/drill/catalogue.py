"""All drills, as one table: what each does, what it should lead to, how it is reverted, and whether it is harmless."""

from __future__ import annotations

import functools

from kvmha.cluster.downtime.drill_records import (
    CLUSTER,
    COMMANDS,
    ELSEWHERE,
    ENDURED,
    EVERY,
    FAILS_FENCING,
    FAILS_FENCING_THERE,
    FAILS_GUEST,
    FENCED,
    GUEST,
    KEPT,
    LEFT,
    MOVED,
    NODE,
    OTHERS,
    PARTED,
    POWER,
    RESTARTED,
    SURVIVED,
    TARGET,
    UNDISTURBED,
    Drill,
)
from kvmha.errors import UserError, no_such
from kvmha.remedy import about, advise

POWER_CUT = "power-cut"
RESET = "reset"
KERNEL_CRASH = "kernel-crash"
HANG = "hang"
REBOOT = "reboot"
SHUTDOWN = "shutdown"
LINK_DELAY = "link-delay"
LINKS_CUT = "links-cut"
PARTITION = "partition"
SELF_FENCING = "self-fencing"
QEMU_KILLED = "qemu-killed"
SPLIT_BRAIN = "split-brain"
DRAIN = "drain"
MIGRATE = "migrate"
MIGRATE_ALL = "migrate-all"
ROLLING_REBOOT = "rolling-reboot"

FENCING_TESTS = (POWER_CUT, SELF_FENCING)
"""The drills that prove a fencing level."""

BLACKOUT = "blackout"
"""Not in the table: its runner has to outlive all nodes, and is a part of the lab."""

# Sentences that several drills share.
FENCING_REVERTS = "the cluster fences the node, which reboots"
TIMER = "if nobody reverts it, a timer on the target does, which is set before the fault"
EACH_TIMER = "if nobody reverts it, a timer on each node does, which is set before the fault"
STILL_OFF = "a node that is still off at the end is switched on"
RULE_REMOVED = f"the rule is removed; {TIMER}"
RULES_REMOVED = f"the rules are removed; {EACH_TIMER}"
MONITORS_CLEANED_UP = "failed monitors of the fence devices are cleaned up"
GUEST_RESTARTED = "the cluster restarts the guest; its failure is cleaned up afterwards"
LOAD_ENDED = f"the load ends; {TIMER}"
GUEST_STAYS = "a migration that does not finish is aborted, and the guest keeps running where it is"

PACEMAKER_DAEMONS = {
    "pacemakerd": "Pacemaker's main process, which supervises all others",
    "pacemaker-based": "Pacemaker's configuration manager",
    "pacemaker-controld": "Pacemaker's controller",
    "pacemaker-attrd": "Pacemaker's attribute manager",
    "pacemaker-execd": "Pacemaker's executor, which runs the agents",
    "pacemaker-fenced": "Pacemaker's fencer",
    "pacemaker-schedulerd": "Pacemaker's scheduler",
}
"""Every daemon of Pacemaker, and what it is (Pacemaker Administration)."""

DEVICES_CLEANED = "failed monitors of fence devices there are cleaned up"


# The two usual kinds of drill: nobody may notice the fault, or the node has to be fenced for it.
_harmless_on_node = functools.partial(Drill, aim=NODE, leads_to=UNDISTURBED, is_destructive=False)
_node_lost = functools.partial(Drill, aim=NODE, leads_to=FENCED, is_destructive=True)


def _daemon_killed(name: str, description: str) -> Drill:
    # With the fencer, the executor fails the monitors of the fence devices that run on its node.
    is_fencer = name == "pacemaker-fenced"
    return Drill(
        name=f"{name}-killed",
        message=f"{name}, {description}, is killed on the node (SIGKILL)",
        undone=f"Pacemaker restarts it, or {FENCING_REVERTS}" + (f"; {DEVICES_CLEANED}" if is_fencer else ""),
        aim=NODE,
        leads_to=ENDURED,
        is_destructive=True,
        event=("kill", "{node}"),
        hold_s=20.0,
        fails=FAILS_FENCING_THERE if is_fencer else "",
    )


def _daemon_stopped(name: str, description: str) -> Drill:
    return Drill(
        name=f"{name}-stopped",
        message=f"{name}, {description}, is suspended on the node (SIGSTOP)",
        undone=f"it is resumed, or {FENCING_REVERTS}; {TIMER}; {DEVICES_CLEANED}",
        aim=NODE,
        leads_to=ENDURED,
        is_destructive=True,
        event=("kill", "{node}"),
        hold_s=60.0,
        fails=FAILS_FENCING_THERE,
    )


def _agent_killed(action: str, leads_to: str, description: str, *, made_on: str = TARGET) -> Drill:
    return Drill(
        name=f"agent-killed-{action}",
        message=description,
        undone=f"{FENCING_REVERTS if leads_to == FENCED else GUEST_RESTARTED}; a timer ends the wait for the agent",
        aim=GUEST,
        leads_to=leads_to,
        is_destructive=True,
        event=("fail", "{guest}"),
        hold_s=120.0,
        made_on=made_on,
        hunts=True,
        fails=FAILS_GUEST,
    )


FAMILIES: dict[str, tuple[Drill, ...]] = {
    "host": (
        _node_lost(
            name=POWER_CUT,
            message="the node's own fence device switches it off, without the cluster's knowledge",
            undone=f"{FENCING_REVERTS}; {STILL_OFF}",
            event=("kill", "{node}"),
            made_by=POWER,
            power="off",
        ),
        _node_lost(
            name=RESET,
            message="the node's own fence device resets it, without the cluster's knowledge and without a shutdown",
            undone=f"{FENCING_REVERTS}; {STILL_OFF}",
            event=("kill", "{node}"),
            made_by=POWER,
            power="reboot",
        ),
        _node_lost(
            name=KERNEL_CRASH,
            message="the node's kernel crashes (sysrq c); refused in a container, which shares the host's kernel",
            undone=FENCING_REVERTS,
            event=("kill", "{node}"),
            cuts_off=True,
        ),
        _node_lost(
            name=HANG,
            message="all processes of the node are suspended (SIGSTOP), its guests too; its kernel keeps running",
            undone=f"{FENCING_REVERTS}; one process is spared, and resumes all others when the time is over",
            event=("kill", "{node}"),
            hold_s=60.0,
        ),
        Drill(
            name=REBOOT,
            message="the node reboots with a clean shutdown, without being drained first",
            undone=f"it boots by itself; {STILL_OFF}",
            aim=NODE,
            leads_to=LEFT,
            is_destructive=True,
            event=("standby", "{node}"),
        ),
        Drill(
            name=SHUTDOWN,
            message="the node shuts down cleanly and stays off, without being drained first",
            undone="its fence device switches it on again as soon as it is off",
            aim=NODE,
            leads_to=LEFT,
            is_destructive=True,
            event=("standby", "{node}"),
        ),
    ),
    "network": (
        _harmless_on_node(
            name="link-cut",
            message="all packets between the node and the others on one corosync link are dropped, in both directions",
            undone=RULE_REMOVED,
            event=("link", "{node}", "{link}"),
            hold_s=20.0,
            has_link=True,
        ),
        _harmless_on_node(
            name="link-one-way",
            message="the node drops all packets that other nodes send it on one corosync link; its own packets go out",
            undone=RULE_REMOVED,
            event=("link", "{node}", "{link}"),
            hold_s=20.0,
            has_link=True,
        ),
        _harmless_on_node(
            name="link-loss",
            message="the node drops some of the packets that other nodes send it on one corosync link, at random",
            undone=RULE_REMOVED,
            hold_s=20.0,
            has_link=True,
        ),
        _harmless_on_node(
            name=LINK_DELAY,
            message="all packets that the node sends on the network of one corosync link are delayed",
            undone=f"the queueing discipline is removed; {TIMER}",
            hold_s=20.0,
            has_link=True,
        ),
        _harmless_on_node(
            name="link-mtu",
            message="packets of more than 1000 bytes between the node and the others are silently dropped on one link",
            undone=RULE_REMOVED,
            hold_s=30.0,
            has_link=True,
        ),
        _node_lost(
            name=LINKS_CUT,
            message="the node drops all packets on all corosync links, in both directions; of two nodes, each is then "
            "alone",
            undone=f"{FENCING_REVERTS}; {TIMER}",
            event=("cut", "{node}"),
            hold_s=60.0,
            cuts_off=True,
        ),
        _node_lost(
            name="links-one-way",
            message="the node receives nothing on any corosync link; what it sends still arrives",
            undone=f"{FENCING_REVERTS}; {TIMER}",
            event=("cut", "{node}"),
            hold_s=60.0,
            cuts_off=True,
        ),
        Drill(
            name=PARTITION,
            message="every node drops all packets on all corosync links, so that each is alone and none has quorum; "
            "for clusters of three or more nodes",
            undone=RULES_REMOVED,
            aim=CLUSTER,
            leads_to=PARTED,
            is_destructive=True,
            event=("cut", "{node}"),
            hold_s=30.0,
            made_on=EVERY,
            cuts_off=True,
        ),
        Drill(
            name="qdevice-lost",
            message="all packets between the nodes and the quorum device are dropped",
            undone=RULES_REMOVED,
            aim=CLUSTER,
            leads_to=UNDISTURBED,
            is_destructive=False,
            event=("lose-device",),
            hold_s=30.0,
            made_on=EVERY,
        ),
        _harmless_on_node(
            name="fencing-lost",
            message="no node can reach the node's fence devices",
            undone=f"{RULES_REMOVED}; {MONITORS_CLEANED_UP}",
            event=("fail-fencing", "{node}"),
            hold_s=30.0,
            made_on=EVERY,
            fails=FAILS_FENCING,
        ),
        _node_lost(
            name=SELF_FENCING,
            message="the node is cut off on all corosync links, and no fence device can be reached by network: its own "
            "watchdog, or sbd's disk, has to reset it",
            undone=f"{FENCING_REVERTS}; {RULES_REMOVED}; {MONITORS_CLEANED_UP}",
            hold_s=300.0,
            made_on=EVERY,
            cuts_off=True,
            fails=FAILS_FENCING,
        ),
    ),
    "daemons": (
        _node_lost(
            name="corosync-killed",
            message="corosync is killed on the node (SIGKILL)",
            undone=FENCING_REVERTS,
            event=("kill", "{node}"),
        ),
        _node_lost(
            name="corosync-stopped",
            message="corosync is suspended on the node (SIGSTOP)",
            undone=f"{FENCING_REVERTS}; {TIMER}",
            event=("kill", "{node}"),
            hold_s=60.0,
        ),
        *(_daemon_killed(name, description) for name, description in PACEMAKER_DAEMONS.items()),
        *(_daemon_stopped(name, description) for name, description in PACEMAKER_DAEMONS.items()),
        Drill(
            name=QEMU_KILLED,
            message="the guest's QEMU process is killed (SIGKILL)",
            undone=GUEST_RESTARTED,
            aim=GUEST,
            leads_to=RESTARTED,
            is_destructive=True,
            event=("fail", "{guest}"),
            fails=FAILS_GUEST,
        ),
        _agent_killed("monitor", RESTARTED, "the guest's agent is killed during its next monitor"),
        _agent_killed("start", RESTARTED, "the guest's QEMU is killed, and then the agent that restarts it"),
        _agent_killed("stop", FENCED, "the guest's QEMU is killed, and then the agent that cleans up after it"),
        _agent_killed("migrate-to", KEPT, "the guest is migrated, and its agent is killed on the source"),
        _agent_killed(
            "migrate-from", KEPT, "the guest is migrated, and its agent is killed on the target", made_on=ELSEWHERE
        ),
        _harmless_on_node(
            name="libvirt-killed",
            message="libvirt's daemon is killed on the node (SIGKILL)",
            undone="systemd restarts it",
            hold_s=10.0,
        ),
        _harmless_on_node(
            name="libvirt-stopped",
            message="libvirt's daemon is suspended on the node (SIGSTOP), for longer than a monitor's interval",
            undone=f"the daemon is resumed; {TIMER}",
            hold_s=25.0,
        ),
    ),
    "storage": (
        _harmless_on_node(
            name="drbd-cut",
            message="all packets between the node's DRBD resources and their peers are dropped",
            undone=f"the rule is removed, and DRBD reconnects; {TIMER}",
            hold_s=20.0,
        ),
        Drill(
            name=SPLIT_BRAIN,
            message="the node's DRBD replicas are marked as written independently, as after a split brain, and DRBD "
            "disconnects; nothing is written to them, and the other node's replicas stay in use",
            undone=f"the node's replicas are discarded and resynchronized; {EACH_TIMER}",
            aim=NODE,
            leads_to=UNDISTURBED,
            is_destructive=True,
            hold_s=20.0,
            made_on=EVERY,
        ),
        Drill(
            name="disk-error",
            message="a device-mapper device (--path) that DRBD or a guest uses returns an error for every request",
            undone=f"its table is restored, and DRBD attaches the disk again; {TIMER}",
            aim=NODE,
            leads_to=SURVIVED,
            is_destructive=True,
            hold_s=60.0,
            options=("path",),
        ),
        Drill(
            name="device-full",
            message="a file fills the file system of --path (/var/lib/pacemaker)",
            undone=f"the file is removed, by a reboot too, and Pacemaker is told that it can write again; {TIMER}",
            aim=NODE,
            leads_to=UNDISTURBED,
            is_destructive=True,
            hold_s=25.0,
            options=("path",),
        ),
        Drill(
            name="nfs-lost",
            message="all packets between the node and the NFS servers of its file systems are dropped",
            undone=f"the rule is removed; {TIMER}",
            aim=NODE,
            leads_to=UNDISTURBED,
            is_destructive=True,
            hold_s=15.0,
        ),
    ),
    # No monitor may fail under load, and nobody may be fenced.
    "load": (
        _harmless_on_node(
            name="cpu-load",
            message="two programs per processor keep the node's processors busy",
            undone=LOAD_ENDED,
            hold_s=30.0,
        ),
        Drill(
            name="memory-load",
            message="the node's free memory is allocated, except for 1 GiB or a tenth of all memory (or --size MiB "
            "are); the kernel's OOM killer takes this program first",
            undone=LOAD_ENDED,
            aim=NODE,
            leads_to=UNDISTURBED,
            is_destructive=True,
            hold_s=30.0,
            options=("size",),
        ),
        _harmless_on_node(
            name="io-load",
            message="--size MiB (256) are written and flushed repeatedly on the node, in the folder --path (/var/tmp)",
            undone=f"the program ends, and its file is removed with it; {TIMER}",
            hold_s=30.0,
            options=("path", "size"),
        ),
        _harmless_on_node(
            name="network-load",
            message="the node sends to all others at full speed on the network of one corosync link",
            undone=LOAD_ENDED,
            hold_s=30.0,
            has_link=True,
        ),
    ),
    "planned": (
        Drill(
            name=DRAIN,
            message="all guests are migrated away from the node, which is then returned to service",
            undone="the node leaves standby (kvmha undrain)",
            aim=NODE,
            leads_to=MOVED,
            is_destructive=False,
            event=("standby", "{node}"),
            made_by=COMMANDS,
        ),
        Drill(
            name=MIGRATE,
            message="the guest is live-migrated to another node and back",
            undone=GUEST_STAYS,
            aim=GUEST,
            leads_to=MOVED,
            is_destructive=False,
            made_by=COMMANDS,
        ),
        Drill(
            name=MIGRATE_ALL,
            message="every guest is live-migrated to another node and back, one after the other",
            undone=GUEST_STAYS,
            aim=CLUSTER,
            leads_to=MOVED,
            is_destructive=False,
            made_by=COMMANDS,
        ),
        Drill(
            name=ROLLING_REBOOT,
            message="each node but the one that runs the drill is drained, rebooted and returned to service, one after "
            "the other (for that one, run the drill reboot from another node)",
            undone=f"a node in standby leaves it; {STILL_OFF}",
            aim=CLUSTER,
            leads_to=LEFT,
            is_destructive=True,
            event=("standby", "{node}"),
            made_by=COMMANDS,
            made_on=OTHERS,
        ),
    ),
}

DRILLS: tuple[Drill, ...] = tuple(
    drill.replace(family=family) for family, drills in FAMILIES.items() for drill in drills
)
"""All of them, in the order in which they are listed."""


def find_drill(name: str) -> Drill:
    """Return a drill by its name. Raises UserError."""
    for drill in DRILLS:
        if drill.name == name:
            return drill
    if name == BLACKOUT:
        raise UserError(
            about(BLACKOUT, "switches all nodes off, so no node can run it"),
            advise("kvmha lab blackout", "runs it on a lab"),
            "on real hosts, run " + advise("kvmha cluster shutdown") + ", and switch one host on",
        )
    raise no_such("drill", name, [drill.name for drill in DRILLS])
