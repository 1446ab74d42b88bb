"""The page in Cockpit when something is wrong, or odd, or large; and what it costs."""

from __future__ import annotations

import json
import os
import time
from collections import Counter

import pytest

from tests.lab.cockpit_page import card
from tests.lab.cockpit_server import PASSWORD, READER, STRANGER
from tests.lab.new_guests import kvmha
from tests.lab.story_lab import note_time
from tests.lab.test_cockpit import (  # noqa: F401
    TYPIST,
    address,
    choose,
    list_processes,
    page,
    typist,
    visitor,
    wait_for_row,
)

# ruff: noqa: F811

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200), pytest.mark.covers("cockpit/")]

PROMISED_S = 5.0

AWKWARD = """<img src=x onerror=alert(1)> "Größe" & 'so' ${USER} %n"""

NOTE_WHEN = """\
new MutationObserver(() => {
    if (document.body.textContent.includes(arguments[0])) window.saidAt ??= Date.now() / 1000;
}).observe(document.body, {childList: true, subtree: true});
"""

MULTIPLIER = """\
#!/usr/bin/python3
# The real kvmha, but its status has each guest a hundred times, and one with an awkward name.
import json, os, subprocess, sys
argv = ["/usr/bin/kvmha", *sys.argv[1:]]
if argv[1] != "status":
    os.execv(argv[0], argv)
for line in subprocess.Popen(argv, stdout=subprocess.PIPE).stdout:
    values = json.loads(line)
    for key in ("guests", "resources") if "status" in values else ():
        real = values["status"][key]
        real += [{**each, "name": f"{each['name']}-{number}"} for each in real for number in range(99)]
        real.append({**real[0], "name": AWKWARD})
    print(json.dumps(values), flush=True)
""".replace("AWKWARD", repr(AWKWARD))

COMMAND_LOG = "/run/page-commands"

RECORDER = f"""\
#!/bin/sh
# The real kvmha, with a line for each command of the page, which sets SUDO_USER.
[ -z "$SUDO_USER" ] || echo "$*" >>{COMMAND_LOG}
exec /usr/bin/kvmha "$@"
"""

PAGE_PROCESSES = {
    "Cockpit and its ended commands": "[c]ockpit-(bridge|ws|tls)", "kvmha status": "[k]vmha status",
    "kvmha guest": "[k]vmha guest", "Pacemaker and libvirt": "[p]acemaker-based|[l]ibvirtd",
}  # fmt: skip

SEARCH = """\
const [text, done] = arguments, field = document.querySelector("[type=search]"), began = performance.now();
field.value = text;
field.dispatchEvent(new Event("input"));
requestAnimationFrame(() => setTimeout(() => done((performance.now() - began) / 1000)));
"""


def count_cpu_s(cluster, node, pattern):
    """Return the processor time of some processes by their id, each with its children that have ended."""
    script = 'for pid in $(pgrep --full "$0"); do cat /proc/$pid/stat; done'
    lines = cluster.run(node, "sh", "-c", script, pattern, ok=None).out.splitlines()
    ticks = {line.split()[0]: sum(map(int, line.rpartition(")")[2].split()[11:15])) for line in lines}
    return Counter({pid: count / os.sysconf("SC_CLK_TCK") for pid, count in ticks.items()})


@pytest.fixture
def list_commands(cluster):
    """Returns the arguments of each kvmha that the page has started so far."""
    cluster.lab.write_file("n1", COMMAND_LOG, "", mode=0o666)
    cluster.lab.write_file("n1", "/usr/local/bin/kvmha", RECORDER, mode=0o755)
    yield lambda: cluster.run("n1", "cat", COMMAND_LOG).out.splitlines()
    cluster.run("n1", "rm", "/usr/local/bin/kvmha", COMMAND_LOG)


def test_without_administrative_access_nothing_can_be_changed_until_it_is_turned_on(visitor):
    visitor.log_in(is_admin=False)
    visitor.find(".notice", "Read-only")
    wait_for_row(visitor, "n2", "online")
    assert not visitor.has("button", "Drain")
    visitor.click("n2", card("What if a node is lost?"))
    visitor.find(".box.lost")
    visitor.open_guest("web1")
    visitor.find("dd", "n1")
    assert not visitor.has(".cards button")
    visitor.click("Guests", "nav")
    wait_for_row(visitor, "web1", "running", "n1")
    assert not visitor.has(".cards button")
    visitor.keep_screenshots("read-only")
    visitor.driver.switch_to.default_content()
    visitor.find("button", "Limited access").click()
    visitor.find("input[type=password]").send_keys(f"{PASSWORD}\n")
    visitor.enter_frame()
    visitor.find("button", "New guest")
    assert not visitor.has(".notice", "Read-only")


@pytest.mark.parametrize(("user", "text"), [(READER, "nodes, quorum"), (STRANGER, "only the group haclient")])
def test_a_user_without_sudo_reads_the_cluster_only_in_the_group_haclient(visitor, user, text):
    visitor.log_in(user)
    visitor.find("main", text)
    assert not visitor.has("button", "Drain")


def test_refusals_and_log_lines_stay_text(cluster, page):
    cluster.run("n2", "logger", "--tag", "kvmha", f"web2: {AWKWARD}")
    page.open_guest("web2")
    page.find(".log", AWKWARD)
    choose(page, "web2", "Clone")
    page.fill(name=AWKWARD)
    refusal = kvmha(cluster, "n1", "guest", "clone", "web2", AWKWARD, "--dry-run", code=2).err
    assert page.find(".answer .bad pre").text == refusal.strip().removeprefix("kvmha: ")
    assert not page.find("footer [type=submit]").is_enabled()
    page.keep_screenshots("refused")
    page.fill(name="--override")
    page.find(".answer", "None may begin with a dash")
    page.click("Cancel")
    # No dry run lets such a word through, and so the job is started as the dialog would.
    page.script("import('./jobs.js').then(jobs => jobs.startJob(arguments[0]))", ["kvmha", "guest", "start", AWKWARD])
    page.find(".jobs .bad", "Refused")
    page.click("Show", ".jobs")
    page.find("[role=log]", f"no such guest: {AWKWARD}")
    assert "kvmha-page" not in cluster.run("n1", "systemctl", "--failed").out
    assert page.script("return document.querySelector('img[src=x]')") is None


def test_a_command_that_is_refused_after_its_dry_run_says_why(cluster, page):
    page.click("Guests", "nav")
    choose(page, "web2", "Migrate")
    page.fill(node="n3")
    page.find(".answer", "from n2 to n3")
    cluster.move("web2", "n3")
    page.start("kvmha migrate web2 n3")
    page.find(".notice", "Refused")
    page.find("[role=log]", "web2: already runs on n3")


def test_a_job_is_interrupted(cluster, page):
    page.click("Move all guests away from n3")
    page.start("kvmha drain n3")
    page.click("Interrupt")
    page.click("Interrupt now")
    page.find(".notice", "Interrupted")
    assert not cluster.status().node("n3").is_standby


def test_300_guests_are_searched(cluster, visitor):
    cluster.lab.write_file("n1", "/usr/local/bin/kvmha", MULTIPLIER, mode=0o755)
    try:
        visitor.log_in()
        visitor.click("Guests", "nav")
        visitor.find(card("Guests"), "301 guests")
        seconds = [visitor.driver.execute_async_script(SEARCH, text) for text in ("web2-4", "", "n3", "", "größe")]
        print(f"a search takes {', '.join(f'{each:.2f}' for each in seconds)} s")
        visitor.find(card("Guests"), "1 of 301 guests")
        visitor.click(AWKWARD)
        visitor.find(".title h2", AWKWARD)
        assert visitor.script("return document.querySelector('img[src=x]')") is None
    finally:
        cluster.run("n1", "rm", "/usr/local/bin/kvmha")


def test_an_open_page_costs_little_and_a_hidden_one_runs_nothing(cluster, list_commands, page):
    def watch(what, promised_share):
        """Return the commands that the page starts in a minute, and note the processor time."""
        known = len(list_commands())
        before = {name: count_cpu_s(cluster, "n1", pattern) for name, pattern in PAGE_PROCESSES.items()}
        began = time.monotonic()
        time.sleep(62)
        # By process, so that one which has ended meanwhile is not taken off the others' time.
        used = {
            name: sum((count_cpu_s(cluster, "n1", pattern) - before[name]).values())
            for name, pattern in PAGE_PROCESSES.items()
        }
        span_s = time.monotonic() - began
        parts = ", ".join(f"{name} {seconds:.2f}" for name, seconds in used.items())
        note_time(f"{what}, processor time in {span_s:.0f} s ({parts})", sum(used.values()), promised_share * span_s)
        return list_commands()[known:]

    page.find(".box.lost")
    page.wait_until_read()
    assert "status --watch --json" in list_commands()
    assert watch("the view Cluster", 0.04) == []
    page.open_guest("web1")
    page.find("figure")
    page.wait_until_read()
    # The guest's addresses are read again each minute.
    assert watch("the view of a guest", 0.05) in ([], ["guest show web1 --json"])
    first = page.driver.current_window_handle
    page.driver.switch_to.new_window("tab")
    page.wait("nothing runs", lambda: not list_processes(cluster, "n1", "[k]vmha (status|guest)|[v]irsh.*console"))
    assert watch("hidden", 0.005) == []
    page.driver.switch_to.window(first)
    page.enter_frame()
    page.find(".connection", "Not connected")
    page.driver.switch_to.default_content()
    page.click("Services")
    page.wait("nothing runs", lambda: not list_processes(cluster, "n1", "[k]vmha (status|guest)"))


def test_a_lost_node_comes_first_and_its_guest_is_not_said_to_be_off_until_it_is_fenced(cluster, page):
    page.open_guest("web2")
    page.wait_until_read()
    device = ("crm_resource", "--resource", "fence-n2", "--meta")
    try:
        cluster.run("n1", *device, "--set-parameter", "target-role", "--parameter-value", "Stopped")
        cluster.settled()
        cluster.lab.power("n2", "dead")
        assert "web2 may still run there" in page.find("main > :first-child .bad", "n2 is lost").text
        page.find(".title .badge", "not known")
        page.find(card("Console"), "It may still run on n2")
        assert "does not run" not in page.text(card("Console")) + page.text(card("Load"))
        page.click("Cluster", "nav")
        assert "Drain" not in page.find(f"{card('Nodes')} tr", "lost, not fenced").text
        page.keep_screenshots("unfenced")
        page.click("kvmha cluster start --without n2", ".causes")
        page.find("dialog small", "this node has no power")
        assert page.text(".command") == "kvmha cluster start --without n2"
        page.click("Cancel")
        cluster.run("n1", *device, "--delete-parameter", "target-role")
        page.find("main > :first-child .bad", "has then started web2 on")
        page.wait_until_read()
        page.keep_screenshots("failover")
    finally:
        cluster.run("n1", *device, "--delete-parameter", "target-role", ok=None)
        cluster.restore()
    page.find(".causes .reduced", "n2 was fenced, and is back")
    while page.has(".causes button", "Dismiss"):
        page.click("Dismiss", ".causes")
    assert not page.has(".causes .notice", "was fenced")


def test_a_guest_has_the_points_that_name_it_and_their_remedy_is_a_button(cluster, page):
    page.open_guest("web2")
    cluster.run("n2", "virsh", "destroy", "web2")
    page.find(".own .notice", "web2 monitor on n2")
    cluster.settled()
    page.click("kvmha log --guest web2", ".own")
    page.find("dialog pre", "web2")
    page.click("Close")
    page.keep_screenshots("failed")
    page.click("kvmha guest start web2", ".own")
    page.act("kvmha guest start web2")
    page.find(".title .badge", "running")


def test_a_node_without_quorum_says_so_and_shows_no_guests(cluster, page):
    page.click("Guests", "nav")
    wait_for_row(page, "web2", "running")
    page.script(NOTE_WHEN, "n1 has no quorum")
    cluster.lab.story.empty("n1")
    try:
        for node in ("n2", "n3"):
            cluster.lab.power(node, "dead")
        cut_at = time.time()
        said_at = page.wait("it says so", lambda: page.script("return window.saidAt"))
        log = cluster.run("n1", "journalctl", "-t", "corosync", "-g", "non-primary", "-o", "json", "-r", "-n", "1").out
        lost_at = int(json.loads(log)["__REALTIME_TIMESTAMP"]) / 1e6
        assert said_at > max(cut_at, lost_at)
        note_time("from the loss of quorum to the page", said_at - lost_at, PROMISED_S)
        page.find(card("Remedies"), "no quorum")
        assert not page.has("table")
        assert not page.has(".well")
        page.keep_screenshots("no-quorum")
    finally:
        cluster.restore()
    wait_for_row(page, "web2", "running")


def test_a_lost_node_is_named_and_nothing_of_before_stays(cluster, page):
    page.click("Guests", "nav")
    page.click("Stop web3")
    page.find(".answer", "Dry run")
    page.script(NOTE_WHEN, "n1 does not answer")
    try:
        cut_at = time.time()
        cluster.lab.cut("n1")
        said_at = page.wait("it says so", lambda: page.script("return window.saidAt"))
        note_time("from the cut to the page", said_at - cut_at, PROMISED_S)
        assert not [word for word in ("web", "Protect") if word in page.text("main") + page.text("body > header")]
        assert page.script("return document.querySelector('.dialog-body').checkVisibility()") is False
        page.script("document.querySelector('dialog').close()")
        page.keep_screenshots("lost")
        cluster.wait("n1 is fenced", lambda: cluster.guest_nodes("n2").get("web1") not in (None, (), ("n1",)))
    finally:
        cluster.restore()


@pytest.mark.usefixtures("typist")
def test_without_the_package_novnc_there_is_the_serial_console(cluster, visitor):
    trigger = "dpkg-trigger --by-package=novnc /usr/share/novnc && dpkg --triggers-only cockpit-kvmha"
    cluster.run("n1", "sh", "-c", f"mv /usr/share/novnc /root/ && {trigger}")
    try:
        visitor.log_in()
        visitor.open_guest(TYPIST)
        visitor.find(card("Console"), "install the package novnc")
        visitor.click("Connect")
        visitor.find(".terminal", "Connected to domain")
        assert [line for line in visitor.read_errors() if "/novnc/core/rfb.js" not in line] == []
    finally:
        cluster.run("n1", "sh", "-c", f"mv /root/novnc /usr/share/ && {trigger}")
    cluster.run("n1", "test", "-s", "/usr/share/cockpit/kvmha/novnc/core/rfb.js")


def test_host_check_names_cockpit_machines(cluster):
    assert "cockpit-machines" not in cluster.run("n1", "kvmha", "host", "check", ok=(0, 1)).out
    cluster.lab.write_file("n1", "/usr/share/cockpit/machines/manifest.json", "{}")
    try:
        assert "cockpit-machines is installed" in cluster.run("n1", "kvmha", "host", "check", ok=(0, 1)).out
    finally:
        cluster.run("n1", "rm", "-r", "/usr/share/cockpit/machines")
