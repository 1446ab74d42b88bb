"""From an empty cluster to a file of a guest's backup, in the page alone; and a watcher who tries the same."""

from __future__ import annotations

import contextlib
import json
import re
import shlex

import pytest
from selenium.webdriver import ActionChains

from tests.lab import lab_state, small_installer
from tests.lab.appliance import libguestfs_on
from tests.lab.cluster_backups import KEY
from tests.lab.cockpit_page import card, opened_browser
from tests.lab.cockpit_server import WATCHER
from tests.lab.new_guests import DESCRIPTION, FOLDER, kvmha, remove_guests
from tests.lab.node_packages import unpack_packages
from tests.lab.shared_folder import gluster_folder, share
from tests.lab.test_cockpit import address, choose, page, visitor  # noqa: F401
from tests.zoo.animals import OPEN_VSWITCH

# ruff: noqa: F811

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800), pytest.mark.covers("cockpit/")]

SECTIONS = f"""\
pools:
  - {{name: nas, folder: {FOLDER}}}
backup: {{repository: {FOLDER}/repository}}
"""

NO_SWITCH = "ovs-vsctl del-br ovs0; kill $(cat /run/openvswitch/*.pid); rm -r /run/openvswitch"

ISO = "small_linux.iso"

TRY_IN_PAGE = """\
const [words] = arguments, argv = ["kvmha", ...words];
return Promise.all([import("./jobs.js"), import("./commands.js")]).then(async ([{startJob}, {run}]) => [
    (await startJob(argv)).error, (await startJob(argv, "input")).error, (await run(argv)).error,
]);
"""


@pytest.fixture
def empty_cluster(cluster, tmp_path):
    """The lab as cluster.yaml sets it up without guests, with a pool and backups; each node has Open vSwitch."""
    before = lab_state.read_state(cluster.lab)
    text = cluster.run("n1", "cat", "/root/kvmha-cluster/cluster.yaml").out.partition("guests:")[0] + SECTIONS
    # This machine's kernel may lack the module 8021q, which a VLAN on a Linux bridge needs.
    unpack_packages(cluster.lab, cluster.nodes, "openvswitch-switch")
    with contextlib.ExitStack() as stack:
        stack.enter_context(cluster.lab.without_timer("kvmha-backup.timer"))
        folder = stack.enter_context(gluster_folder(tmp_path))
        stack.callback(cluster.restore)
        stack.callback(lambda: lab_state.put_back(cluster.lab, before, lab_state.read_state(cluster.lab)))
        for node in cluster.nodes:
            share(folder, cluster.lab.leader(node), FOLDER)
            forget = f"{NO_SWITCH}; rm -rf /var/lib/kvmha/pools; umount --lazy {FOLDER}; rmdir {FOLDER}"
            stack.callback(cluster.run, node, "sh", "-c", forget)
            cluster.run(node, "sh", "-ec", OPEN_VSWITCH)
            cluster.run(node, "install", "-m", "600", "/dev/stdin", KEY, given="password\n")
        stack.callback(cluster.run, "n1", "kvmha", "image", "remove", ISO, ok=None)
        stack.callback(remove_guests, cluster, "new1")
        cluster.run("n1", "tee", DESCRIPTION, given=text)
        kvmha(cluster, "n1", "guest", "stop", *cluster.guests)
        is_named = " or ".join(f".//@*='{name}'" for name in (*cluster.guests, "vip"))
        for section in ("constraints", "resources"):
            cluster.run("n1", "cibadmin", "--delete-all", "--force", "--xpath", f"//{section}/*[{is_named}]")
        kvmha(cluster, "n1", "cluster", "apply", DESCRIPTION)
        is_measured = ("test", "-e", "/var/lib/kvmha/pools/latest.json")
        cluster.wait(
            "the timer has measured the pool", lambda: cluster.run("n1", *is_measured, ok=None).rc == 0, limit=120
        )
        yield cluster


def type_line(page, line):
    page.find(".terminal pre").click()
    ActionChains(page.driver).send_keys(f"{line}\n").perform()


def type_until(page, line, text):
    """Type a line now and then, until the serial console has a text: a system that boots hears nothing."""
    for _ in range(40):
        type_line(page, line)
        with contextlib.suppress(pytest.fail.Exception):
            return page.find(".terminal", text, limit=8)
    pytest.fail(f"no {text!r} in:\n{page.text('.terminal')}")


def install(page, iso):
    page.click("Guests", "nav")
    page.find(card("Guests"), "No guests yet")
    page.click("Images", card("Guests"))
    page.click("Upload")
    page.act(f"kvmha image add - --name {ISO} --size {iso.stat().st_size}", "on n1, n2, n3", file=str(iso))
    page.click(f"New guest from {ISO}")
    page.fill(name="new1", memory="256", vcpu="1", disk="64M", pool="nas", network="br0")
    page.find("summary", "More").click()
    page.fill(override=True)
    page.find(".answer .notice")
    page.keep_screenshots("new-guest")
    fields = f"iso={ISO} memory=256 vcpu=1 disk=64M pool=nas network=br0"
    page.start(f"kvmha guest create new1 {fields} --override --no-wait")
    assert page.find("[role=log] + div .notice", limit=600).text == "Done", page.text("dialog")
    page.click("Open new1")
    page.find(card("CD and boot"), ISO)
    page.click("Serial console")
    type_until(page, "", "Name of the new system:")
    type_line(page, "heron")
    page.find(".terminal", "The system is installed.")
    type_until(page, "", "heron#")
    page.click("Images", "nav")
    page.find("tbody tr", "new1")
    page.keep_screenshots("images")
    page.open_guest("new1")
    page.click("Eject sda of new1")
    page.act("kvmha guest cdrom new1 --eject --drive sda")
    page.find(f"{card('CD and boot')} tr", "empty")


def change_devices_and_fields(page):
    page.click("Add interface")
    page.act("kvmha guest nic new1 add ovs0 vlan=20", network="ovs0", vlan="20")
    mac = page.find(f"{card('Network')} tr", "ovs0\t20").text.split()[0]
    type_until(page, "cat /sys/class/net/*/address", mac)
    page.click(f"Plug {mac} into another bridge or VLAN")
    page.act(f"kvmha guest nic new1 set {mac} ovs0 vlan=30", vlan="30")
    page.find(f"{card('Network')} tr", "ovs0\t30")
    page.click("Boot order")
    page.act("kvmha guest set new1 boot=vda", boot2="")
    page.find(".notice", "boot order: vda from its next start on")
    page.click("Change", card("In the cluster"))
    command = "kvmha guest set new1 priority=20 prefers=n2 backup.every=6h"
    page.act(command, priority="20", prefers="n2", **{"backup.every": "6h"})
    assert re.search(r"Priority\s+20\s+Prefers\s+n2", page.find(card("In the cluster"), "6h").text)
    return mac


def download_name(cluster, page, folder):
    page.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(folder)})
    page.click("Back up")
    page.act("kvmha backup run new1")
    with libguestfs_on(cluster.lab, "n1", folder):
        page.click("Files")
        page.find("[name=from]", limit=600)
        page.fill(**{"from": "/dev/sda1"})
        page.click("Download name.txt")
        page.wait("the browser has it", (folder / "name.txt").exists)
        page.click("Close")
    return (folder / "name.txt").read_text()


def read_configuration(cluster):
    lists = (("snapshot", "list", "new1"), ("image", "list"))
    answers = [json.loads(kvmha(cluster, "n1", *words, "--json").out) for words in lists]
    return lab_state.read_state(cluster.lab).configuration, cluster.settled()["new1"], answers


def try_as_watcher(cluster, page):
    before = read_configuration(cluster)
    page.log_in(WATCHER, is_admin=False)
    for tab, text in (("Images", ISO), ("Tasks", "guest nic"), ("Guests", "on node")):
        page.click(tab, "nav")
        page.find("tbody tr", text)
        assert not page.has(".cards button:not(.age)")
    page.open_guest("new1")
    for title, text in (
        ("Network", "ovs0"),
        ("Snapshots", "fresh"),
        ("Backups", "power cut"),
        ("Console", "only watch"),
    ):
        page.find(card(title), text)
    page.wait_until_read()
    assert not page.has(".cards button:not(.age)")
    page.keep_screenshots("watcher")
    for line in (
        "image add - --name other.iso", f"guest create new2 iso={ISO} memory=64 vcpu=1 disk=64M network=br0 --no-wait",
        "guest console new1 --stdio", "guest cdrom new1 --eject", f"guest cdrom new1 {ISO}",
        "guest nic new1 add ovs0 vlan=21", "snapshot create new1 --name other", "migrate new1",
        "backup files new1 /name.txt --from /dev/sda1 --to /tmp",
    ):  # fmt: skip
        words = shlex.split(line)
        assert [error for error in page.script(TRY_IN_PAGE, words) if "may only watch" not in error] == [], line
        for program in (["kvmha"], ["sudo", "-n", "kvmha"], ["sudo", "-n", "/usr/libexec/cockpit-kvmha/ask"]):
            done = cluster.run("n1", "runuser", "-u", WATCHER, "--", *program, *words, ok=None)
            assert (done.rc != 0, done.out.strip(), "Traceback" in done.err) == (True, "", False), (line, done.err)
    assert read_configuration(cluster) == before
    assert page.read_errors() == []


def test_a_first_guest_is_installed_moved_and_backed_up_without_a_terminal(empty_cluster, page, tmp_path_factory):
    cluster = empty_cluster
    tmp_path = tmp_path_factory.mktemp("downloads")
    install(page, small_installer.make_iso(tmp_path_factory.mktemp("iso")))
    mac = change_devices_and_fields(page)

    page.click("Make snapshot")
    page.act("kvmha snapshot create new1 --name fresh --note 'as installed'", name="fresh", note="as installed")
    page.find(f"{card('Snapshots')} tr", "fresh\nas installed")

    (source,) = cluster.settled()["new1"]
    target = "n3" if source != "n3" else "n2"
    choose(page, "new1", "Migrate")
    page.act(f"kvmha migrate new1 {target}", f"migrated from {source} to {target}", node=target)
    page.find(f"{card('Overview')} dd", target)
    port = next(line for line in cluster.run(target, "virsh", "domiflist", "new1").out.splitlines() if mac in line)
    assert cluster.run(target, "ovs-vsctl", "get", "port", port.split()[0], "tag").out.strip() == "30"

    assert download_name(cluster, page, tmp_path).split() == ["heron"]
    page.wait_until_read()
    page.keep_screenshots("first-guest")
    page.click("Tasks", "nav")
    page.find("tbody tr", "backup run new1")
    page.keep_screenshots("tasks")
    page.driver.get("about:blank")
    (tmp_path / "watcher").mkdir()
    with opened_browser(cluster.lab, page.address, tmp_path / "watcher", page.artefacts) as other:
        try_as_watcher(cluster, other)
