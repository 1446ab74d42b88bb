"""The programs that DRBD calls, as processes: where they find their library, and what they answer."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess

import pytest

from tests.contract.namespaces import PYTHON

ENVIRON = {"PATH": "/sbin:/usr/sbin:/bin:/usr/bin", "HOME": "/", "TERM": "linux"}
"""What the kernel gives drbdadm, and drbdadm its handlers (recorded with 8.4.11)."""

HANDLERS = ("drbd-fence-peer", "drbd-unfence-peer", "drbd-split-brain", "drbd-before-resync")


@pytest.mark.parametrize("name", HANDLERS)
def test_a_handler_runs_from_a_checkout(checkout, name):
    done = subprocess.run([checkout / "handlers" / name], env=ENVIRON, capture_output=True, timeout=30, check=False)
    # Nobody said which resource: it must not tell DRBD that anything has been fenced.
    assert (done.returncode, done.stdout, done.stderr) == (1, b"", b"")


def test_each_program_loads_without_the_libraries_of_the_system(checkout):
    """Each begins with python3 -IS, and finds lxml only after module_finder.add_libraries."""
    programs = [path.read_text() for folder in ("agents", "handlers") for path in (checkout / folder).iterdir()]
    lines = [line for text in programs for line in text.splitlines() if line.startswith("from kvmha")]
    assert any("after_fencing" in line for line in lines)
    script = "\n".join(["import sys", f"sys.path.insert(0, {str(checkout)!r})", *lines])
    done = subprocess.run([PYTHON, "-BIS", "-c", script], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("name", HANDLERS)
def test_an_installed_handler_takes_the_library_of_the_agents(checkout, tmp_path, name):
    copy = shutil.copy(checkout / "handlers" / name, tmp_path)
    script = (
        f"import runpy, sys; sys.argv = [{str(copy)!r}]\ntry: runpy.run_path({str(copy)!r})\nexcept ImportError: pass\n"
    )
    script += "print(sys.path[0])"
    done = subprocess.run([PYTHON, "-IS", "-c", script], env=ENVIRON, capture_output=True, timeout=30, check=True)
    assert done.stdout.decode().strip() == "/usr/lib/ocf/lib/kvmha"


def test_the_alert_agent_that_switches_nodes_on_ends_at_once_for_all_but_fencing(checkout):
    environ = {**ENVIRON, "CRM_alert_kind": "resource", "CRM_alert_node": "n2"}
    done = subprocess.run(
        [checkout / "handlers" / "power-on"], env=environ, capture_output=True, timeout=30, check=False
    )
    assert (done.returncode, done.stdout, done.stderr) == (0, b"", b"")


# As Pacemaker's fencer writes it (2.1.5 to 3.0.2): the node's name is in every sentence.
REBOOTED = "Operation reboot of n3 by n1 for pacemaker-controld.99@n1: OK (complete)"


@pytest.mark.parametrize(
    ("listed", "desc", "want"),
    [
        ("n1 n2 n3", REBOOTED, True),
        ("n3", REBOOTED, True),
        (" n1\tn3 ", REBOOTED, True),
        ("n1 n2", REBOOTED, False),
        ("n33 an3 n3.example.org *", REBOOTED, False),
        ("", REBOOTED, False),
        ("n3", REBOOTED.replace("reboot", "off"), False),
        ("n3", REBOOTED.replace("reboot", "on"), False),
    ],
)
def test_only_a_fenced_node_that_the_alert_names_is_noted(checkout, tmp_path, listed, desc, want):
    # The note's folder is fixed, and whoever waits before the next step is ended.
    for name, body in (("mkdir", 'echo "$@" >>"${0%/*}/made"; exit 1'), ("sleep", "kill $PPID")):
        (tmp_path / name).write_text(f"#!/bin/sh\n{body}\n")
        (tmp_path / name).chmod(0o755)
    environ = {
        "PATH": f"{tmp_path}:{ENVIRON['PATH']}", "CRM_alert_kind": "fencing", "CRM_alert_node": "n3",
        "CRM_alert_rc": "0", "CRM_alert_desc": desc, "power_on": listed,
    }  # fmt: skip
    # The pipe closes when the last process of the handler has ended.
    argv = ["sh", "-c", '"$0" 3>&1 | cat', checkout / "handlers" / "power-on"]
    subprocess.run(argv, env=environ, timeout=30, check=False)
    assert (tmp_path / "made").exists() == want


@pytest.mark.parametrize("slow", ["mkdir", "sync"])
def test_a_note_that_waits_for_its_disk_keeps_no_node_off(checkout, tmp_path, slow):
    handler = tmp_path / "power-on"
    handler.write_text((checkout / "handlers" / "power-on").read_text().replace("/var/lib/pacemaker", str(tmp_path)))
    disk = tmp_path / "disk"
    os.mkfifo(disk)
    for name, body in ((slow, f"read -r _ < {disk}"), ("sleep", "kill $PPID")):
        (tmp_path / name).write_text(f"#!/bin/sh\n{body}\n")
        (tmp_path / name).chmod(0o755)
    environ = {
        "PATH": f"{tmp_path}:{ENVIRON['PATH']}", "CRM_alert_kind": "fencing", "CRM_alert_node": "n3",
        "CRM_alert_rc": "0", "CRM_alert_desc": REBOOTED, "power_on": "n3",
    }  # fmt: skip
    try:
        done = subprocess.run(["sh", handler], env=environ, capture_output=True, timeout=30, check=False)
    finally:
        subprocess.run(["tee", disk], input=b"\n", capture_output=True, timeout=30, check=True)
    assert done.returncode == -signal.SIGTERM, "it has reached the step after the note"


def test_a_cluster_that_is_not_there_is_waited_for_and_then_nothing_is_claimed(checkout):
    environ = {**ENVIRON, "DRBD_RESOURCE": "no-such-resource", "DRBD_PEER": "n2"}
    done = subprocess.run(
        [checkout / "handlers" / "drbd-fence-peer", "3"], env=environ, capture_output=True, timeout=60, check=False
    )
    assert done.returncode == 1
