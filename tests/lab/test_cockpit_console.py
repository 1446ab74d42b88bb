"""The page in Cockpit: consoles that last, a file of a backup, the input of jobs, and a user who may only watch."""

from __future__ import annotations

import hashlib

import pytest
from selenium.webdriver import ActionChains

from tests.lab.appliance import libguestfs_on
from tests.lab.cluster_backups import backups_of
from tests.lab.cockpit_page import card
from tests.lab.cockpit_server import WATCHER
from tests.lab.new_guests import FOLDER, kvmha, pool  # noqa: F401
from tests.lab.test_cockpit import (  # noqa: F401
    TYPIST,
    address,
    list_processes,
    new1,
    page,
    typist,
    visitor,
    wait_for_row,
)

# ruff: noqa: F811

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200), pytest.mark.covers("cockpit/")]

COLLEAGUE = ("systemd-run", "--collect", "--setenv=SUDO_USER=bob", "--unit=colleague", "sh", "-c")
VISIT = "sleep 600 | script --quiet --command 'kvmha guest console web2 {}' /dev/null"

WIDTH = "return document.querySelector('.screen canvas').getBoundingClientRect().width"

START_JOB = "return import('./jobs.js').then(jobs => jobs.startJob(arguments[0], arguments[1].repeat(arguments[2])))"

FILE_SYSTEM = """\
set -e
cd "$(mktemp -d)"
mkdir -p root/etc
head -c 2500000 /dev/urandom > root/etc/large
mke2fs -q -t ext4 -d root disk.raw 16M >&2
qemu-img convert -O qcow2 disk.raw "$0"
sha256sum < root/etc/large
rm -r "$PWD"
"""

APPLIANCE = "[q]emu-system.*guestfs"


def list_consoles(cluster):
    return list_processes(cluster, "n2", "^virsh.*console")


def test_a_serial_console_has_all_output_after_a_look_elsewhere(cluster, page):
    page.open_guest("web2")
    page.click("Connect")
    page.find(".terminal", "Escape character")
    page.find(".terminal pre").click()
    ActionChains(page.driver).send_keys("for n in $(seq 20); do echo line$n.; sleep 1; done\n").perform()
    page.find(".terminal", "line1.")
    before = list_consoles(cluster)
    page.driver.switch_to.default_content()
    page.click("Accounts")
    page.find("iframe[name$='/users']")
    page.click("Cluster")
    page.enter_frame()
    page.open_guest("web1")
    page.find(".connection", "Not connected")
    page.open_guest("web2")
    text = page.find(".terminal", "line20.").text
    assert [number for number in range(1, 21) if f"line{number}." not in text] == []
    assert list_consoles(cluster) == before
    page.click("Disconnect")
    cluster.wait("the console has ended", lambda: not list_consoles(cluster))


def test_a_serial_console_is_taken_from_a_colleague_only_on_purpose(cluster, page):
    page.open_guest("web2")
    page.find(".connection", "Not connected")
    assert not list_consoles(cluster)
    try:
        cluster.run("n3", *COLLEAGUE, VISIT.format(""))
        cluster.wait("bob has it", lambda: list_consoles(cluster))
        page.click("Connect")
        page.find(".terminal", "bob has had")
        page.click("Take over")
        page.find(".terminal", "Escape character")
        cluster.wait("bob has lost it", lambda: not list_processes(cluster, "n3", "[p]ython.*guest console"))
        cluster.run("n3", "systemctl", "stop", "colleague")
        cluster.run("n3", *COLLEAGUE, VISIT.format("--take-over"))
        page.find(".terminal", "bob has taken")
        page.find(".connection", "Somebody else has it")
    finally:
        cluster.run("n3", "systemctl", "stop", "colleague", ok=None)


@pytest.mark.usefixtures("typist")
def test_a_screen_fills_the_window_on_request(page):
    page.open_guest(TYPIST)
    page.find(".connection", "Connected")
    small = page.wait("it is drawn", lambda: page.script(WIDTH))
    page.click("Expand")
    page.wait("it is wider", lambda: page.script(WIDTH) > 1.3 * small)
    page.click("Collapse")
    page.wait("it is as before", lambda: page.script(WIDTH) < 1.3 * small)


def test_an_open_menu_outlasts_a_change_of_its_row(cluster, page):
    page.click("Guests", "nav")
    page.click("More for web2")
    cluster.move("web2", "n3")
    wait_for_row(page, "web2", "running", "n3")
    assert page.has("[role=menu]", "Clone")


def test_the_input_of_a_job_leaves_no_trace(cluster, page):
    text = "not to be seen\n"
    count = 2_000_000
    unit = page.script(START_JOB, ["sh", "-c", "sha256sum; exec sleep 600"], text, count)["unit"]
    page.click("Show", ".jobs")
    page.find("[role=log]", hashlib.sha256(text.encode() * count).hexdigest())
    traces = cluster.run("n1", "sh", "-c", 'systemctl show "$0"; journalctl --since=-10m; ps axeww; ls /run', unit).out
    assert text.strip() not in traces
    assert "\nkvmha-page." not in traces


def test_a_file_of_a_backup_is_downloaded_from_one_appliance_that_ends_with_the_browser(cluster, new1, page, tmp_path):
    kvmha(cluster, "n1", "guest", "stop", "new1")
    digest = cluster.run("n1", "sh", "-c", FILE_SYSTEM, new1).out.split()[0]
    page.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    backups = backups_of(cluster, "new1", "n1", repository=f"{FOLDER}/repository", every="12h")
    with backups, libguestfs_on(cluster.lab, "n1", tmp_path):
        kvmha(cluster, "n1", "backup", "run", "new1")
        page.open_guest("new1")
        page.click("Files")
        cluster.wait("an appliance boots", lambda: list_processes(cluster, "n1", APPLIANCE))
        page.click("Close")
        cluster.wait("it has ended", lambda: not list_processes(cluster, "n1", f"{APPLIANCE}|[b]ackup files"))
        page.click("Files")
        page.find("button", "etc/", limit=600).click()
        (appliance,) = list_processes(cluster, "n1", APPLIANCE).splitlines()
        page.find("tbody tr", "large")
        page.fill(path="/etc/large\n")
        page.click("Download large")
        page.wait("the browser has it", (tmp_path / "large").exists)
        assert hashlib.sha256((tmp_path / "large").read_bytes()).hexdigest() == digest
        assert list_processes(cluster, "n1", APPLIANCE).splitlines() == [appliance]
        page.keep_screenshots("files")
        page.driver.get("about:blank")
        cluster.wait("all has ended", lambda: not list_processes(cluster, "n1", f"{APPLIANCE}|[b]ackup files|[n]bdkit"))


def test_a_watcher_sees_the_views_and_changes_nothing_also_from_a_terminal(cluster, visitor):
    visitor.log_in(WATCHER, is_admin=False)
    visitor.find(".notice", "You may only watch")
    wait_for_row(visitor, "n2", "online")
    visitor.open_guest("web2")
    visitor.find(card("Console"), "consoles are for administrators")
    visitor.find("figure")
    visitor.wait("all is read", lambda: not visitor.has(".busy"))
    assert "one of these commands" not in visitor.text()
    assert [label for label in ("Stop", "Connect", "Add disk", "Make snapshot") if visitor.has("button", label)] == []
    visitor.keep_screenshots("watcher")
    assert visitor.script(START_JOB, ["kvmha", "guest", "stop", "web2"], "", 0)["error"]
    for line in (
        "kvmha guest stop web2", "kvmha guest console web2 --stdio", "cibadmin --query", "sudo -n kvmha status",
        "virsh -c qemu:///system destroy web1", "sudo -n /usr/libexec/cockpit-kvmha/ask guest stop web2",
    ):  # fmt: skip
        done = cluster.run("n1", "runuser", "-u", WATCHER, "--", *line.split(), ok=None)
        assert (done.rc != 0, done.out.strip()) == (True, ""), line
    assert cluster.is_well()
    visitor.driver.switch_to.new_window("tab")
    cluster.wait("its questions have ended", lambda: not list_processes(cluster, "n1", "[k]vmha --ask"))
