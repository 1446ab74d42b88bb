"""kvmha survivor: what it says of a pair, and when it keeps its hands off. The simulation has what it writes."""

from __future__ import annotations

import json

import pytest

from kvmha.cli.main import main
from kvmha.store import decision_reader
from kvmha.tools.pacemaker import cib, crm_mon, crm_simulate
from kvmha.tools.pacemaker.cib import fence_delay
from tests.fakes import FakeHost

NODE = """\
  node {
    name: n%(number)s
    nodeid: %(number)s
    ring0_addr: 192.0.2.%(number)s
  }
"""

DEVICE = """
<primitive id="fence-{name}" class="stonith" type="fence_ipmilan"><instance_attributes id="{name}-ia">
  <nvpair id="{name}-list" name="pcmk_host_list" value="{name}"/></instance_attributes></primitive>"""

CIB = """\
<cib epoch="5" num_updates="1" admin_epoch="0" have-quorum="1" dc-uuid="1"><configuration><crm_config/>
<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources>{devices}
<clone id="r1-clone"><primitive id="r1" class="ocf" provider="kvmha" type="DRBD"><instance_attributes id="r1-ia">
  <nvpair id="r1-r" name="drbd_resource" value="r1"/></instance_attributes></primitive></clone>
</resources><constraints/></configuration><status>
<node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"/>
<node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member">
  <transient_attributes id="2"><instance_attributes id="s2">
    <nvpair id="s2s" name="drbd-promotion-score-r1" value="10000"/></instance_attributes></transient_attributes>
</node_state></status></cib>""".format(devices=DEVICE.format(name="n1") + DEVICE.format(name="n2"))
"""A pair of which n2 alone has its disk up to date."""


def nodes(word: str = "online") -> str:
    online = {"n1": "true", "n2": str(word == "online").lower()}
    return "".join(
        f'<node name="{name}" online="{is_online}" unclean="false" standby="false" type="member" '
        f'is_dc="{str(name == "n1").lower()}"/>'
        for name, is_online in online.items()
    )


def scripted_node(text=CIB, *, second="online", numbers="12") -> FakeHost:
    """Return n1 with fixed answers. A change of the CIB fails the test."""
    host = FakeHost()
    listed = "".join(NODE % {"number": number} for number in numbers)
    host.write("/proc/sys/kernel/hostname", "n1\n")
    host.write(
        "/etc/corosync/corosync.conf", f"nodelist {{\n{listed}}}\nquorum {{\n  provider: corosync_votequorum\n}}\n"
    )
    members = f"<nodes>{nodes(second)}</nodes>"
    host.commands[cib.query_argv()] = text
    host.commands[crm_mon.ARGV] = f'<r><summary><current_dc with_quorum="true"/></summary>{members}</r>'
    host.commands[crm_simulate.STATE_ARGV] = f"<r><cluster_status>{members}<resources/></cluster_status></r>"
    return host


def survivor(host: FakeHost, *words: str) -> int:
    return main(["survivor", *words], host)


def test_it_says_who_is_to_survive_and_changes_nothing(capsys):
    assert survivor(scripted_node()) == 1
    out = capsys.readouterr().out
    assert "n2 should survive a split (disks that only it has up to date: 1 against 0)" in out
    assert "fence-n2 needs pcmk_delay_base=" in out
    assert "nothing was changed (--apply changes it)" in out


def test_a_third_node_makes_it_needless_and_what_was_written_goes(capsys):
    root = cib.parse_tree(CIB)
    before = cib.format_tree(root)
    fence_delay.set_delays(root, {"fence-n2": "n2:6s"})
    assert survivor(scripted_node(cib.format_tree(root), numbers="123"), "--json") == 1
    found = json.loads(capsys.readouterr().out)
    assert (found["act"], found["now"]) == ("change", {"fence-n2": "n2:6s"})
    fence_delay.set_delays(root, found["delays"])
    assert cib.format_tree(root) == before


@pytest.mark.parametrize("words", [(), ("--dry-run",)])
def test_in_trouble_nothing_is_changed(capsys, words):
    assert survivor(scripted_node(second="offline"), "--apply", *words) == 1
    assert "n2 is offline: nothing is changed until all nodes are well" in capsys.readouterr().out


@pytest.mark.parametrize("event", [('"n2" in_ccm="true"', '"n2" in_ccm="false"'), ('epoch="5"', 'epoch="6"')])
def test_what_happens_between_the_look_and_the_change_stops_it(event, capsys):
    without_data = CIB.replace("drbd-promotion-score-r1", "other")
    host = scripted_node(iter((without_data, without_data.replace(*event))).__next__)
    assert survivor(host, "--apply") == 1
    assert "the cluster has changed meanwhile, and nothing was written" in capsys.readouterr().out
    assert list(decision_reader.read_entries(host)) == []


def test_a_timer_without_a_cluster_is_silent(capsys):
    assert main(["survivor", "--apply", "--if-coordinator"], FakeHost()) == 0
    assert capsys.readouterr().out == ""


def test_as_json(capsys):
    assert survivor(scripted_node(), "--json") == 1
    found = json.loads(capsys.readouterr().out)
    assert (found["act"], found["choice"]["node"], found["written"]) == ("change", "n2", False)


def test_a_saved_cluster_is_only_judged(capsys):
    assert survivor(scripted_node(), "--apply", "--cib", "/cib.xml") == 2
    assert "--cib: cannot be used with" in capsys.readouterr().err
    host = scripted_node()
    host.files["/cib.xml"] = CIB.encode()
    assert survivor(host, "--cib", "/cib.xml", "--json") == 1
    assert json.loads(capsys.readouterr().out)["choice"]["node"] == "n2"


def test_a_dry_run_writes_neither_the_delay_nor_the_journal(capsys):
    host = scripted_node()
    assert survivor(host, "--apply", "--dry-run") == 0
    assert "fence-n2 would get pcmk_delay_base=" in capsys.readouterr().out
    assert survivor(host, "--apply", "--dry-run", "--json") == 0
    result = json.loads(capsys.readouterr().out)
    assert (result["act"], result["written"], result["dry_run"]) == ("change", False, True)
    assert list(decision_reader.read_entries(host)) == []
