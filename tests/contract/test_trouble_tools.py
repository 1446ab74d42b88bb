"""Pacemaker's real tools for trouble, on a recorded cluster: crm_report, and what pcs resource debug-* calls."""

from __future__ import annotations

import json
import os
import re
import shutil
from pathlib import Path

import pytest

from kvmha.cli.main import main
from kvmha.host import Host
from kvmha.tools.pacemaker import cluster_report

RECORDED = Path(__file__).parent / "recorded/pacemaker-2.1.5/cluster"

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif(os.geteuid() != 0 or not Host().which("crm_report"), reason="needs root and Pacemaker's tools"),
    pytest.mark.covers("kvmha/trace/"),
]

NODE = """\
set -e
for folder in /run /var/log /var/lib; do mount -t tmpfs none $folder; done
hostname n1
"""

# crm_report asks cibadmin only if a process has the controller's name. With depth 0 it searches for no file.
REPORT = """\
mkdir -p /var/lib/pacemaker/cib /var/lib/pacemaker/pengine
cp stored.xml /var/lib/pacemaker/cib/cib.xml
(exec -a pacemaker-controld sleep 600) &
crm_report --from "$(date '+%F %T')" --single-node --corosync -M --max-depth 0 report
"""

PROBE = """\
mount -t tmpfs none /usr/lib/ocf
mkdir /usr/lib/ocf/lib /usr/lib/ocf/resource.d
ln -s "$1" /usr/lib/ocf/lib/kvmha
ln -s "$1/agents" /usr/lib/ocf/resource.d/kvmha
shift
crm_resource -r web1 --force-check "$@" 2>&1
"""


def run_on_node(folder, script, *words, ok=(0,)):
    """Run a script in namespaces of its own, where Pacemaker's tools read the recorded CIB."""
    shutil.copy(RECORDED / "well.cib.xml", folder / "live.xml")
    spaces = ("--mount", "--net", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc", f"--wd={folder}")
    env = {"CIB_file": f"{folder}/live.xml", "HOME": str(folder)}
    return Host().run("unshare", *spaces, "bash", "-c", NODE + script, "bash", *words, env=env, timeout=300, ok=ok).out


def test_a_real_report_is_read_in_each_form(tmp_path, capsys):
    live = (RECORDED / "well.cib.xml").read_text()
    (tmp_path / "stored.xml").write_text(re.sub(r"(?s)<status>.*</status>", "", live))
    run_on_node(tmp_path, REPORT)
    saved = cluster_report.read(Host(), f"{tmp_path}/report.tar.bz2")
    Host().run("tar", "-C", str(tmp_path), "-xf", f"{tmp_path}/report.tar.bz2", timeout=60)
    assert "<node_state" not in (tmp_path / "report/n1/cib.xml").read_text()
    archives = ("report.tar", "report.tar.gz", "report.tar.xz")
    for name in archives:
        Host().run("tar", "-C", str(tmp_path), "-caf", f"{tmp_path}/{name}", "report", timeout=60)
    for name in (*archives, "report", "report/n1"):
        assert cluster_report.read(Host(), f"{tmp_path}/{name}") == saved

    def ask(name, *words):
        return main([*words, "--json", "--cib", f"{tmp_path}/{name}"]), json.loads(capsys.readouterr().out)

    assert ask("report.tar.bz2", "status") == ask("live.xml", "status")
    shutil.copy(RECORDED / "corosync.conf", tmp_path / "report/n1")
    conf = f"--corosync-conf={RECORDED}/corosync.conf"
    assert ask("report", "cluster", "check") == ask("live.xml", "cluster", "check", conf)


def test_debug_monitor_shows_the_steps_of_the_agent_only_with_full(tmp_path, checkout):
    assert "debug: " not in run_on_node(tmp_path, PROBE, str(checkout), ok=(7,))
    output = run_on_node(tmp_path, PROBE, str(checkout), "--verbose", "--verbose", ok=(7,))
    assert re.search(r"debug: \S+ n1 VirtualDomain\(web1\) monitor: ", output)
    assert re.search(r"debug: \S+ n1 [\d.]+s file: read /", output)
