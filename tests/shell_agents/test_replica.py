"""ocf:linbit:drbd and DRBD. They get the recorded answers of DRBD 9.2.16, so the kernel needs no DRBD."""

from __future__ import annotations

import contextlib
import time

import pytest

from tests.drbd_recordings import recorded
from tests.shell_agents.comparison import Case, Node

pytestmark = pytest.mark.covers("kvmha/resources/drbd/")

AGENT = "ocf:linbit:drbd"
BASE = {"drbd_resource": "r0"}
VERSION = "9.2.16"
CLONE = {"clone_max": 2, "clone_node_max": 1, "master_max": 1, "master_node_max": 1, "notify": "true"}

# Both agents look for /proc/drbd and for the device, which nobody opens.
KERNEL = """
mkdir /run/proc
mount -t proc none /run/proc
mount -t tmpfs none /proc
ln -s /run/proc/* /proc/
mknod /run/drbd0 b 147 0
touch /run/score /run/other.conf
"""

DRBD = """
case " $* " in
    *" --version "*) cat /run/drbdadm-version ;;
    *" events2 "*" r0 "*) cat /run/events ;;
    *" events2 "*) cat /run/down ;;
    *" sh-dev r0 "*) cat /run/sh-dev ;;
    *" dump-xml r0 "*) cat /run/dump-xml ;;
    *" sh-dev "* | *" dump-xml "*) exit 1 ;;
    *" adjust "* | *" secondary "*) cp /run/up /run/events ;;
    *" primary "*) cp /run/promoted /run/events ;;
    *" down "*) cp /run/down /run/events ;;
    " wait-connect-resource "*) grep -q connection:Connected /run/events || sleep "${3#--wfc-timeout=}" ;;
esac
"""

SCORE = """
case "$0 $*" in *crm_master* | *master-* | *--promotion*) ;; *) exit 0 ;; esac
while [ $# -gt 0 ]; do
    case $1 in
        -D | --delete) : > /run/score ;;
        -v | --update) echo "$2" > /run/score ;;
    esac
    shift
done
cat /run/score
"""


def play(story, resource):
    with contextlib.closing(Node("n1", KERNEL, **CLONE)) as node:
        node.file("/proc/drbd").unlink(missing_ok=True)
        node.file("/proc/drbd").write_text(recorded(VERSION, "version", "proc-drbd"))
        for name in ("drbdadm-version", "sh-dev", "dump-xml"):
            node.file(f"/run/{name}").write_text(recorded(VERSION, "version", name).replace("/dev/drbd", "/run/drbd"))
        put(node, events="unconfigured", down="unconfigured", up="connected-secondaries", promoted="connected-primary")
        for program in ("drbdadm", "drbdsetup"):
            node.stand_in(program, DRBD)
        for program in ("crm_master", "crm_attribute"):
            node.stand_in(program, SCORE)
        return story(resource, node)


def put(node, **recordings):
    """Set what DRBD says now, or after a change. Some of it was recorded on n2."""
    for name, case in recordings.items():
        node.file(f"/run/{name}").write_text(recorded(VERSION, case).replace("conn-name:n1", "conn-name:n2"))


def life(resource, node):
    return resource.codes(node, "probe status start monitor status promote monitor status demote stop monitor")


def started(resource, node):
    return resource.codes(node, "start")


def monitored(resource, node):
    put(node, events="connected-secondaries")
    return resource.codes(node, "monitor")


def configured(resource, node):
    resource.do(node, "start")
    return {call.split()[2] for call in node.calls("drbdadm") if " adjust " in call}


def score_in(resource, node, case):
    put(node, events=case)
    resource.codes(node, "monitor")
    return node.file("/run/score").read_text().strip()


def scored(resource, node):
    resource.do(node, "start")
    return [score_in(resource, node, case) for case in ("connected-secondaries", "connected-primary")]


def scored_behind(resource, node):
    resource.do(node, "start")
    return [score_in(resource, node, case) for case in ("diskless-secondaries", "synctarget", "consistent")]


def waited(resource, node):
    """Only a lower bound, which a busy machine keeps too. For drbdsetup(8), 0 is no limit."""
    put(node, up="connecting-secondary")
    begun = time.monotonic()
    resource.do(node, "start")
    if any("--wfc-timeout=0" in call for call in node.calls("drbdsetup")):
        return "without end"
    return time.monotonic() - begun >= int(resource.params["wfc_timeout"])


SCORES = {"adjust_master_score": "5 20 300 4000"}
AT_LEAST = "require_drbd_module_version_ge"
BELOW = "require_drbd_module_version_lt"

CASES = (
    Case("drbd_resource", life, {}, [7, 7, 0, 0, 0, 0, 8, 8, 0, 0, 7]),
    Case("drbd_resource", started, {"drbd_resource": "r9"}, [5]),
    Case("drbdconf", configured, {"drbdconf": "/run/other.conf"}, {"/run/other.conf"}),
    Case("drbdconf", monitored, {"drbdconf": "/run/absent.conf"}, [5], ours=[0]),
    Case("adjust_master_score", scored, SCORES, ["4000", "4000"]),
    Case("adjust_master_score", scored, {"adjust_master_score": "3 2 1"}, ["10000", "10000"]),
    Case("adjust_master_score", scored_behind, SCORES, ["20", "20", "5"], ours=["", "", ""]),
    Case("wfc_timeout", waited, {"wfc_timeout": "7"}, True),
    Case("wfc_timeout", waited, {"wfc_timeout": "0"}, "without end", ours=True),
    Case(AT_LEAST, started, {AT_LEAST: "9.2.16"}, [0]),
    Case(AT_LEAST, started, {AT_LEAST: "9.2.17"}, [5]),
    Case(AT_LEAST, monitored, {AT_LEAST: "9.2.17"}, [5], ours=[0]),
    Case(BELOW, started, {BELOW: "9.2.17"}, [0]),
    Case(BELOW, started, {BELOW: "9.2.16"}, [5]),
)


@pytest.mark.parametrize("case", CASES, ids=str)
def test_both_agents(case):
    case.check(AGENT, BASE, play)
