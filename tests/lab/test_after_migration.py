"""After each migration its source asks the guest: a healthy one has no finding, a switch that drops it is told soon."""

from __future__ import annotations

import json

import pytest

from tests.lab.guest_migration import GUEST, NODE, TARGET
from tests.lab.story_lab import note_time

pytestmark = [pytest.mark.slow, pytest.mark.covers("kvmha/features/migration/")]

DROP = """\
table bridge drops {{
  chain in {{ type filter hook prerouting priority -300; iifname "{port}" ether saddr {mac} drop; }}
}}
"""

TOLD_WITHIN_S = 10.0


@pytest.fixture
def asked(cluster):
    """A guest whose service is checked, as cluster.yaml has it."""
    probe = f"tcp://{cluster.plan.guest(GUEST).address}:7000"
    change = ("crm_resource", "--resource", GUEST)
    cluster.run(NODE, *change, "--set-parameter", "service_probe", "--parameter-value", probe)
    cluster.settled(NODE)
    cluster.wait("the guest answers", lambda: cluster.boot_id(GUEST))
    yield cluster
    cluster.run(NODE, *change, "--delete-parameter", "service_probe")
    cluster.settled(NODE)


def lines(cluster, event, since):
    """Return what a check or an alert on the guest's source has written since then."""
    argv = ("journalctl", "--output=json", f"--since=@{since:.0f}", f"KVMHA_EVENT={event}")
    if event == "alert":
        # The report on an earlier test's fencing may be sent at any time.
        argv += (f"KVMHA_ALERT_SUBJECT={GUEST}",)
    return [json.loads(line) for line in cluster.run(NODE, *argv, ok=(0, 1)).out.splitlines() if line.startswith("{")]


def counts(cluster):
    text = cluster.run(NODE, "kvmha", "metrics", timeout=60).out
    prefix = f'kvmha_migration_checks_total{{guest="{GUEST}",result="'
    rows = [line[len(prefix) :].split('"} ') for line in text.splitlines() if line.startswith(prefix)]
    return {result: float(count) for result, count in rows}


def move(cluster):
    """Migrate the guest, and return when it had left."""
    cluster.run(NODE, "crm_resource", "--move", "--resource", GUEST, "--node", TARGET)
    cluster.wait("the guest has left", lambda: not cluster.qemu_pids(NODE, GUEST), limit=120)
    return cluster.host.wall_clock()


def test_a_healthy_migration_has_no_finding(asked):
    begun = asked.host.wall_clock() - 1
    before = counts(asked)
    move(asked)
    (line,) = asked.wait("the check has ended", lambda: lines(asked, "after-migration", begun), limit=20)
    address = asked.plan.guest(GUEST).address
    mac = asked.plan.guest(GUEST).mac
    # On a busy machine the guest may have to wait for a processor more than before; nothing else is a finding.
    is_slower = line["MESSAGE"].startswith(f"{GUEST}: since its migration to {TARGET}: it performs worse")
    answers = f"{GUEST}: reachable on {TARGET}: its service answers, {address} is at {mac}"
    assert is_slower or line["MESSAGE"] == answers
    assert (line["PRIORITY"], line["KVMHA_TARGET"]) == ("4" if is_slower else "6", TARGET)
    assert int(line["KVMHA_DURATION_MS"]) < 6000
    assert lines(asked, "alert", begun) == []
    result = "changed" if is_slower else "well"
    assert counts(asked) == {**before, result: before[result] + 1}


def test_a_switch_that_drops_the_frames_of_the_moved_guest_is_told_with_the_way_back(asked):
    begun = asked.host.wall_clock() - 1
    before = counts(asked)
    in_switch = ("nsenter", f"--net=/run/netns/{asked.plan.netns}", "nft")
    mac = asked.plan.guest(GUEST).mac
    asked.host.run(*in_switch, "-f", "-", given=DROP.format(port=f"{TARGET}-link0", mac=mac), timeout=10)
    try:
        left = move(asked)
        (alert,) = asked.wait("an alert is sent", lambda: lines(asked, "alert", begun), limit=30)
    finally:
        asked.host.run(*in_switch, "delete", "table", "bridge", "drops", timeout=10)
    told = int(alert["__REALTIME_TIMESTAMP"]) / 1e6
    note_time("from the move to the alert", told - left, TOLD_WITHIN_S)
    assert (alert["KVMHA_ALERT_KIND"], alert["KVMHA_ALERT_SUBJECT"]) == ("guest-unreachable", GUEST)
    assert alert["KVMHA_ALERT_COMMAND"] == f"kvmha migrate {GUEST} {NODE}"
    assert f"no answer for {asked.plan.guest(GUEST).address}" in alert["MESSAGE"]
    assert f"no frame from {mac} reaches {NODE}" in alert["MESSAGE"]
    assert counts(asked) == {**before, "unreachable": before["unreachable"] + 1}
    assert asked.settled()[GUEST] == (TARGET,), "it is never taken back by itself"
    asked.run(NODE, "crm_resource", "--clear", "--resource", GUEST)
    asked.run(NODE, *alert["KVMHA_ALERT_COMMAND"].split(), timeout=240)
    assert asked.settled()[GUEST] == (NODE,)


DEVICES = """
<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
<disk type='file' device='cdrom'><driver name='qemu' type='raw'/>
<source file='/srv/only-here.iso' startupPolicy='optional'/><target dev='hdc' bus='ide'/><readonly/></disk>
"""


@pytest.fixture
def with_cd(asked):
    """A guest with an agent, and a CD that its target does not have and may do without."""
    path = f"/etc/kvmha/guests/{GUEST}.xml"
    plain = asked.run(NODE, "cat", path).out

    def define(text):
        for node in (NODE, TARGET):
            asked.run(node, "sh", "-c", 'cat > "$1"', "sh", path, given=text)
        asked.run(NODE, "crm_resource", "--restart", "--resource", GUEST, "--timeout", "120s", timeout=150)
        asked.wait("the guest answers", lambda: asked.boot_id(GUEST))

    asked.run(NODE, "truncate", "--size=1M", "/srv/only-here.iso")
    define(plain.replace("</devices>", f"{DEVICES}</devices>"))
    yield asked
    define(plain)
    asked.run(NODE, "rm", "/srv/only-here.iso")


def test_a_cd_that_was_left_behind_is_named_without_an_alert(with_cd):
    begun = with_cd.host.wall_clock() - 1
    move(with_cd)
    (line,) = with_cd.wait("the check has ended", lambda: lines(with_cd, "after-migration", begun), limit=20)
    assert line["MESSAGE"].startswith(
        f"{GUEST}: since its migration to {TARGET}: its devices are now without cdrom hdc /srv/only-here.iso and with "
        "cdrom hdc"
    )
    assert "clock" not in line["MESSAGE"]
    assert (line["PRIORITY"], lines(with_cd, "alert", begun)) == ("4", [])
