"""What the invariants see of the nodes. They judge by the kernel and by Pacemaker, never by kvmha status."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor

from kvmha.host import CommandError
from kvmha.lab.plan import LabError
from kvmha.record import Record

# Few processes, because each takes its time on User Mode Linux.
LOOK = """\
read -r boot < /proc/sys/kernel/random/boot_id
echo "boot $boot"
[ ! -e /etc/corosync/authkey ] || echo member
pgrep --list-full qemu-system
grep -s '<primitive .*type="VirtualDomain"' /var/lib/pacemaker/cib/cib.xml
[ ! -e /proc/drbd ] || timeout 30 drbdsetup events2 --now || echo "exists connection connection:unknown"
true
"""

FOLDERS = ("/var/lib/pacemaker", "/var/lib/kvmha", "/var/cache/kvmha", "/var/log/kvmha", "/run/kvmha")

LISTEN = f"""\
find {" ".join(FOLDERS)} -mindepth 1 -printf 'in %h\\n' 2> /dev/null
journalctl --quiet --output=cat --unit=pacemaker --since="@$1"
"""

RUN_TIMERS = """\
services=$(systemctl list-units --state=active --plain --no-legend "$@" | sed 's/\\.timer .*/.service/')
# Or systemd would refuse the sixth start within ten seconds.
systemctl reset-failed $services
systemctl start $services
true
"""

FREQUENT_TIMERS = tuple(f"kvmha-{name}.timer" for name in ("power", "site-watch", "snapshot", "survivor", "watch"))
"""Those that fire each minute or more often."""


class NodeView(Record):
    """A node that answers. ``processes`` has the QEMU of each guest of the cluster, ``replicas`` DRBD's own lines."""

    boot: str
    processes: dict
    is_member: bool = True
    replicas: tuple = ()


def gather_views(lab):
    """Return the view of each node that answers."""
    return {node: parse_view(text) for node, text in ask_all(lab, LOOK).items()}


def parse_view(text):
    """Return the view in what LOOK has printed."""
    guests = re.findall(r'<primitive .*\bid="([^"]+)"', text)
    processes = re.findall(r"(?m)^(\d+) .* -name guest=([^, ]+)", text)
    return NodeView(
        boot=text.split()[1],
        processes={name: pid for pid, name in processes if name in guests},
        is_member="member" in text.splitlines(),
        replicas=tuple(re.findall(r"(?m)^exists ((?:connection|device|peer-device) .*)", text)),
    )


def run_timers(lab):
    """Do now, on all nodes, what the frequent timers would do next. One that is stopped does nothing."""
    ask_all(lab, RUN_TIMERS, *FREQUENT_TIMERS, timeout=300)


def is_watch_done(lab):
    """Tell whether the watch of no node has work left."""
    return not any(ask_all(lab, "[ ! -e /run/kvmha/watch.seen ] || [ -e /run/kvmha/watch.done ] || echo work").values())


def ask_all(lab, script, *words, timeout=60):
    """Return what a script prints, by node, without those that have no power or do not answer."""
    nodes = [node.name for node in lab.plan.nodes]
    with ThreadPoolExecutor() as threads:
        answers = threads.map(lambda node: ask(lab, node, script, *words, timeout=timeout), nodes)
    return {node: answer for node, answer in zip(nodes, answers) if answer is not None}


def ask(lab, node, script, *words, timeout=60):
    """Return what a script prints in a node, or None if it fails or the node does not answer."""
    try:
        return lab.observe(node, "sh", "-c", script, "sh", *words, timeout=timeout).out
    except (LabError, CommandError):
        return None
