"""Ten daily tasks without a terminal: real Cockpit on n1, and a real browser.

The screenshots of the slow tests lie in build/cockpit/. KVMHA_TEST_SUITE=trixie runs all of it on Debian 13.
"""

from __future__ import annotations

import json
import re

import pytest
from selenium.webdriver import ActionChains, Keys

from tests.lab import small_guests
from tests.lab.cluster_backups import backups_of
from tests.lab.cockpit_page import card, opened_browser
from tests.lab.cockpit_server import cockpit_on
from tests.lab.new_guests import FOLDER, QUICK, kvmha, pool, remove_guests  # noqa: F401
from tests.lab.package_archive import Archive, served

pytestmark = [pytest.mark.timeout(1200), pytest.mark.covers("cockpit/")]

slow = pytest.mark.slow

TYPIST, TYPIST_DISK = "typist", "/var/lib/libvirt/images/typist.img"

ECHO = "31c0cd16b40e31dbcd10ebf4"
"""A boot sector that shows each key: int 16h waits for one, and int 10h prints it."""

SCREEN = "<graphics type='vnc'><listen type='none'/></graphics><video><model type='vga' vram='1024'/></video>"

SMALL = {"memory": "64", "vcpu": "1", "disk": "64M"}

LIT_PIXELS = """\
const canvas = document.querySelector(".screen canvas");
if (!canvas?.width) return 0;
return canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height).data.filter(
    (value, place) => place % 4 == 0 && value).length;
"""


@pytest.fixture(scope="module")
def address(lab, checkout, tmp_path_factory):
    with cockpit_on(lab, "n1", checkout, tmp_path_factory.mktemp("cockpit")) as address:
        yield address


@pytest.fixture
def visitor(cluster, address, build, tmp_path_factory):
    """A browser before the login; no script of the page may fail in it."""
    artefacts = build / "cockpit" / cluster.plan.suite
    with opened_browser(cluster.lab, address, tmp_path_factory.mktemp("browser"), artefacts) as page:
        yield page
        assert page.read_errors() == []
    cluster.run("n1", "systemctl", "stop", "kvmha-page-*")


@pytest.fixture
def page(visitor):
    visitor.log_in()
    return visitor


@pytest.fixture
def typist(cluster):
    """A guest on n2 that has a screen. Its disk is read-only, and so it can migrate."""
    sector = bytes.fromhex(ECHO).ljust(510, b"\0") + b"\x55\xaa"
    write = f"open('{TYPIST_DISK}', 'wb').write({sector!r}.ljust(1 << 20, bytes(1)))"
    xml = small_guests.definition(TYPIST, TYPIST_DISK, f"{SCREEN}<serial type='pty'/>")
    xml = xml.replace("</disk>", "<readonly/></disk>")
    try:
        for node in cluster.nodes:
            cluster.run(node, "python3", "-c", write)
        cluster.run("n1", "tee", "/root/typist.xml", given=xml)
        kvmha(cluster, "n1", "guest", "add", "/root/typist.xml", QUICK, "prefers=n2")
        yield
    finally:
        remove_guests(cluster, TYPIST)
        for node in cluster.nodes:
            cluster.run(node, "rm", "-f", TYPIST_DISK, "/root/typist.xml")


@pytest.fixture
def new1(cluster, pool, request):  # noqa: F811
    """A guest on n2 with a disk in a pool; give the disk's path. The parameter is its screen."""
    devices = getattr(request, "param", SCREEN)
    small_guests.make_image(cluster, "n1", f"{FOLDER}/new1.qcow2")
    (pool / "new1.xml").write_text(small_guests.definition("new1", f"{FOLDER}/new1.qcow2", devices))
    kvmha(cluster, "n1", "guest", "add", f"{FOLDER}/new1.xml", QUICK, "prefers=n2")
    return f"{FOLDER}/new1.qcow2"


def read_screen(cluster, node):
    """Return the text in the memory of the guest's VGA."""
    dump = cluster.run(node, "virsh", "qemu-monitor-command", "--hmp", TYPIST, "xp /2000hx 0xb8000").out
    return bytes.fromhex("".join(re.findall(r" 0x\w\w(\w\w)\b", dump))).decode("latin-1")


def list_processes(cluster, node, pattern):
    return cluster.run(node, "pgrep", "--list-full", "--full", pattern, ok=(0, 1)).out


def choose(page, guest, label):
    page.click(f"More for {guest}")
    page.click(label, "[role=menu]")


def wait_for_row(page, name, *cells):
    page.find("tbody tr", "\t".join((name, *cells)))


def write_pattern(cluster, pattern):
    write = f'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -P {pattern} 4M 1M"'
    cluster.run(cluster.guest_nodes()["new1"][0], "virsh", "qemu-monitor-command", "--hmp", "new1", write)


def assert_pattern(cluster, disk, pattern):
    cluster.run("n1", "qemu-io", "-r", "-U", "-c", f"read -P {pattern} 4M 1M", disk)


@pytest.mark.slow(rare="a screen that stays open in the browser while its guest migrates")
@pytest.mark.usefixtures("typist")
def test_1_text_is_typed_on_a_screen_the_guest_migrates_and_the_screen_is_back(cluster, page):
    page.open_guest(TYPIST)
    page.find(".connection", "Connected")
    cluster.wait("the guest has booted", lambda: "Booting from Hard Disk" in read_screen(cluster, "n2"))
    page.click("Keyboard")
    # The keyboard's queue holds five keys, however long the guest waits for a processor.
    # No capitals: the driver sends them without Shift, which QEMU makes up for only with an older noVNC.
    ActionChains(page.driver).send_keys("qz").perform()
    cluster.wait("the guest has the text", lambda: "qz" in read_screen(cluster, "n2"))

    choose(page, TYPIST, "Migrate")
    assert "from n2 to n3" in page.start(f"kvmha migrate {TYPIST} n3", node="n3")
    page.finish("migrated from n2 to n3")
    assert not list_processes(cluster, "n2", f"[g]uest={TYPIST},")
    page.find("dd", "n3")
    page.find(".connection", "Connected")
    lit = page.wait("the screen is drawn", lambda: page.script(LIT_PIXELS))
    page.find(f"{card('Console')} input").send_keys("#2\n")
    cluster.wait("the guest has both", lambda: "qz#2" in read_screen(cluster, "n3"))
    page.wait("the page shows the new text", lambda: page.script(LIT_PIXELS) > lit + 25)

    page.open_guest("web1")
    for node in ("n1", "n3"):
        cluster.wait("the console has ended", lambda node=node: not list_processes(cluster, node, "[g]uest console"))


@slow
@pytest.mark.usefixtures("pool")
def test_2_the_protection_is_read_and_the_loss_of_a_node_is_drawn(cluster, visitor):
    cluster.run("n1", "kvmha", "pool", "list", ok=(0, 1))
    page = visitor
    page.log_in()
    page.find(f"{card('Nodes')} tr", "of 4 GiB free")
    assert " % of " in page.find(f"{card('Pools')} tr", "nas").text
    status = json.loads(cluster.run("n1", "kvmha", "status", "--json", ok=(0, 1)).out)
    page.find(".box.lost", "n1 is lost")
    assert not page.has(".points li", "3 nodes are online")
    page.find("summary", "nodes, quorum").click()
    for point in status["points"]:
        assert point["remedy"] in page.find(".points li", point["said"][:20]).text
    page.find("summary", "nodes, quorum").click()
    wait_for_row(page, "n2", "online", "1")
    page.click("n2", card("What if a node is lost?"))
    (phase,) = json.loads(cluster.run("n1", "kvmha", "whatif", "kill", "n2", "--json", ok=(0, 1)).out)["phases"]
    (target,) = next(fate["after"] for fate in phase["fates"] if fate["name"] == "web2")
    assert f"web2\n→ {target}" in page.find(".box.lost", "n2 is lost").text
    assert page.find(".box:has(.chip.new)", "web2").text.startswith(target)
    page.find(".moment", "fence n2")
    page.keep_screenshots("cluster")


@slow
def test_3_a_guest_is_found_stopped_and_started_by_keyboard_alone(cluster, page):
    def press_until(name, key=Keys.TAB):
        focused = "const now = document.activeElement; return now.ariaLabel || now.title || now.textContent"
        for _ in range(20):
            if page.script(focused) == name:
                return ActionChains(page.driver)
            ActionChains(page.driver).send_keys(key).perform()
        pytest.fail(f"no key leads to {name}")

    page.find(card("Protection"))
    page.find("nav a").send_keys("")
    press_until("Guests").send_keys(Keys.ENTER).perform()
    assert re.search(r"\d+ %\s+256 MiB\s+[\d.]+ MiB on node", page.find("tbody tr", "on node").text)
    page.keep_screenshots("guests")
    press_until("Search").send_keys("web3").perform()
    page.find(card("Guests"), "1 of 3 guests")
    press_until("Stop web3").send_keys(Keys.ENTER).perform()
    page.find(".answer", "web3: would be stopped")
    press_until("Stop").send_keys(Keys.ENTER).perform()
    page.find(".notice", "Done")
    ActionChains(page.driver).send_keys(Keys.ESCAPE).perform()
    wait_for_row(page, "web3", "stopped")
    assert cluster.qemu_pids("n3", "web3") == []
    press_until("More for web3").send_keys(Keys.ENTER).perform()
    press_until("Clone", Keys.ARROW_DOWN).send_keys(Keys.ESCAPE).perform()
    page.click("Start web3")
    page.act("kvmha guest start web3", "web3: running on n3")
    wait_for_row(page, "web3", "running", "n3")


@slow
def test_4_the_serial_console_follows_a_migration_beside_graphs_and_log(cluster, page):
    page.open_guest("web2")
    page.click("Connect")
    page.find(".terminal", "Connected to domain")
    page.find(".terminal pre").click()
    ActionChains(page.driver).send_keys("kept=$((6*7)x", Keys.BACKSPACE, ")\necho is $kept\n").perform()
    page.find(".terminal", "is 42")
    choose(page, "web2", "Migrate")
    page.act("kvmha migrate web2 n1", "migrated from n2 to n1", node="n1")
    page.wait("it is back", lambda: page.text(".terminal").count("Connected to domain") == 2)
    page.find(".terminal pre").click()
    ActionChains(page.driver).send_keys("echo still $kept\n").perform()
    page.find(".terminal", "still 42")
    page.find(".log", "migrated")
    page.wait("the processor has a line", lambda: page.has("figure path[d*='L']"))
    assert re.search(r"used \d+ %.*on node [\d.]+ MiB\s+size 256 MiB.*in [\d.]+ \w+/s", page.text(".graphs"), re.S)
    page.keep_screenshots("guest-serial")


@slow
@pytest.mark.usefixtures("pool")
def test_5_a_guest_is_created_from_an_image_cloned_and_removed(cluster, page):
    small_guests.make_image(cluster, "n1", f"{FOLDER}/base.qcow2")
    page.click("Guests", "nav")
    page.click("New guest")
    page.fill(name="new1", source="image=", path=f"{FOLDER}/base.qcow2", **SMALL, user="admin", password="example")
    page.fill(network="br0", address="192.0.2.7/24", gateway="192.0.2.1")
    page.find("summary", "More").click()
    page.fill(override=True)
    assert "example" not in page.find(".answer", "Dry run").text + page.text(".command")
    assert page.text(".command").endswith(
        "user=admin address=192.0.2.7/24 gateway=192.0.2.1 password-file=- --override"
    )
    page.keep_screenshots("new-guest-login")
    page.click("Cancel")

    page.click("Images", "nav")
    page.click("From a URL")
    page.act(f"kvmha image add {FOLDER}/base.qcow2", "added", url=f"{FOLDER}/base.qcow2")
    page.click("New guest from base.qcow2")
    page.find("summary", "More").click()
    command = "kvmha guest create new1 image=base.qcow2 memory=64 vcpu=1 disk=64M network=none --stopped --override"
    page.act(command, name="new1", **SMALL, network="none", stopped=True, override=True)
    choose(page, "base.qcow2", "Remove")
    page.act("kvmha image remove base.qcow2")
    page.find(card("Images"), "No images yet")
    page.click("Guests", "nav")
    choose(page, "new1", "Clone")
    page.act("kvmha guest clone new1 new2 --keep-identity --stopped", name="new2", keep_identity=True, stopped=True)
    wait_for_row(page, "new2", "stopped")
    choose(page, "new2", "Remove")
    page.fill(confirm="new1")
    page.find(".answer", "Dry run")
    assert not page.find("footer [type=submit]").is_enabled()
    page.act("kvmha guest remove new2 --confirm new2", confirm="new2")
    assert cluster.settled().keys() & {"new1", "new2"} == {"new1"}


@slow
@pytest.mark.usefixtures("new1")
@pytest.mark.parametrize("new1", [SCREEN.replace("'vnc'", "'vnc' passwd='example'")], ids=["password"], indirect=True)
def test_6_a_guest_gets_more_memory_a_disk_and_a_limit_and_is_restarted(cluster, page):
    page.open_guest("new1")
    page.find("input[type=password]").send_keys("example\n")
    page.find(".connection", "Connected")
    page.click("Resize")
    page.act("kvmha guest set new1 memory=48", memory="48")
    page.find(".notice", "48 MiB from its next start on, now 32")
    page.click("Add disk")
    page.act("kvmha disk add new1 16M", size="16M")
    page.click("Grow vdb of new1")
    page.act("kvmha disk grow new1 vdb +16M", size="+16M")
    page.find(f"{card('Disks')} tr", "32 MiB")
    page.click("Change the limits of new1")
    page.act("kvmha guest set new1 limits.iops.vda=200", "takes effect at once", **{"limits.iops.vda": "200"})
    page.find(f"{card('Limits')} tr", "200")
    assert "<total_iops_sec>200<" in cluster.run("n2", "virsh", "dumpxml", "new1").out
    choose(page, "new1", "Restart")
    page.act("kvmha guest restart new1 --force", force=True, confirm="new1")
    assert "49152 KiB" in cluster.run("n2", "virsh", "dominfo", "new1").out
    page.wait("nothing waits", lambda: not page.has(".notice", "Waits for the next start"))
    page.find(".connection", "Connected")


@slow
def test_7_a_snapshot_is_made_and_restored(cluster, new1, page):
    page.open_guest("new1")
    page.click("Make snapshot")
    page.act("kvmha snapshot create new1 --note 'two disks next'", note="two disks next")
    (made,) = json.loads(kvmha(cluster, "n1", "snapshot", "list", "new1", "--json").out)
    write_pattern(cluster, 7)
    kvmha(cluster, "n3", "guest", "set", "new1", "memory=48")
    page.find(".notice", "48 MiB from its next start on")
    page.click("Restore", card("Snapshots"))
    page.fill(with_definition=True)
    page.find(".answer", "Dry run")
    assert not page.find("footer [type=submit]").is_enabled()
    page.keep_screenshots("confirm")
    command = f"kvmha snapshot restore new1 {made['id']} --with-definition --confirm new1"
    page.act(command, "restored to", confirm="new1")
    assert_pattern(cluster, new1, 0)
    page.find(card("Overview"), "32 MiB")
    cluster.wait("it runs again", cluster.is_well)

    # This changes nothing in the configuration, and a card that nobody has changed is kept for five minutes.
    page.wait_until_read()
    kvmha(cluster, "n3", "snapshot", "create", "new1", "--name", "by-bob")
    page.find(f"{card('Snapshots')} tr", "by-bob", limit=60)
    page.find(f"{card('Tasks')} tr", "root on n3", limit=60)
    page.find(f"{card('Snapshots')} .age", " s ago")


@slow
def test_8_a_guest_is_backed_up_and_restored(cluster, new1, page):
    with backups_of(cluster, "new1", "n1", repository=f"{FOLDER}/repository", every="12h"):
        write_pattern(cluster, 5)
        page.open_guest("new1")
        page.click("Back up")
        page.act("kvmha backup run new1")
        page.find("dd", "just now")
        (made,) = json.loads(kvmha(cluster, "n1", "backup", "list", "new1", "--json").out)
        write_pattern(cluster, 6)
        page.find(f"{card('Backups')} .menu")
        page.find(".connection", "Connected")
        page.find("figure path[d*='L']")
        page.keep_screenshots("guest")
        page.click("Stop new1")
        page.act("kvmha guest stop new1")
        page.find(f"{card('Backups')} .menu button").click()
        page.click("Restore", "[role=menu]")
        page.act(f"kvmha backup restore new1 --id {made['id'][:8]} --confirm new1", confirm="new1")
        assert_pattern(cluster, new1, 5)


@slow
def test_9_a_node_is_drained_while_the_tab_is_closed_and_used_again(cluster, page):
    page.click("Move all guests away from n3")
    assert "web3 to" in page.start("kvmha drain n3")
    page.find(".busy", "Running")
    page.driver.get("about:blank")
    assert list_processes(cluster, "n1", "[k]vmha drain n3")
    cluster.wait("the drain has ended", lambda: not list_processes(cluster, "n1", "[k]vmha drain n3"))
    page.driver.get(f"{page.address}/kvmha")
    page.enter_frame()
    page.find(".jobs .well", "kvmha drain n3")
    page.click("Show", ".jobs")
    page.finish("n3: empty and in standby")
    wait_for_row(page, "n3", "standby", "0")
    page.find("button", "Undrain")
    page.click("kvmha undrain n3", ".remedy")
    page.act("kvmha undrain n3")
    wait_for_row(page, "n3", "online")
    page.wait("both jobs are dismissed", lambda: not page.has(".jobs .notice"))
    page.click("Tasks", "nav")
    assert re.match(r"undrain\s.*done.*ann on n1", page.find("tbody tr").text, re.S)


@slow
def test_10_a_node_is_updated(cluster, page, tmp_path):
    archive = Archive(cluster.host, tmp_path / "archive")
    old = archive.add("kvmha-page-dummy", "1.0")
    with served(cluster.lab, archive.folder):
        install = "rm -rf /var/lib/apt/lists/*; apt-get update && apt-get --yes install kvmha-page-dummy"
        cluster.run("n3", "sh", "-c", install)
        try:
            archive.add("kvmha-page-dummy", "2.0")
            old.unlink()
            for node in cluster.nodes:
                kvmha(cluster, node, "fence", "prove", "--here", "--count", "1")
            page.click("Update the packages of n3")
            page.act("kvmha update run --node n3")
            assert "2.0" in cluster.run("n3", "dpkg-query", "--show", "kvmha-page-dummy").out
        finally:
            cluster.run("n3", "dpkg", "--purge", "kvmha-page-dummy")
    page.click("Last update")
    page.find("pre", "n3")
