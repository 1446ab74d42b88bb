"""The pages for a new cluster and for its maintenance, typed into bare nodes as they stand."""

from __future__ import annotations

import os
import re

import pytest

from kvmha.host import Host
from kvmha.lab import root_ssh
from kvmha.lab.lab import Lab
from kvmha.lab.plan import make_plan
from tests.lab import package_archive, typed_page
from tests.lab.conftest import LAB
from tests.lab.fresh_cluster import newest
from tests.lab.test_guest_create import POWER_OFF_ONCE

DISK = "/dev/san1"

PASSWORD = "PASSWORD\n" * 2
"""What the page types into HACLUSTER_PASSWORD, for commands that ask for it."""

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]


@pytest.fixture(scope="module")
def bare(request, tmp_path_factory):
    """What the page asks for: hosts with a shared disk, root's key, the package, and an image.

    The guest of that image needs no system, and is up at once.
    """
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    host = Host()
    lab = Lab(host, make_plan(f"started-{os.getpid()}", nodes=3))
    before = request.session.stash.get(LAB, None)
    request.session.stash[LAB] = lab
    device = ""
    try:
        lab.up(lambda _phase, _text: None, bare=True)
        root_ssh.allow_root_ssh(lab, lambda _phase, text: pytest.fail(text))
        san = f"{lab.plan.folder}/san.raw"
        host.run("truncate", "--size=64M", san, timeout=10)
        device = host.run("losetup", "--find", "--show", san, timeout=10).out.strip()
        package = newest(request.config.rootpath)
        for node in lab.plan.nodes:
            lab.run(node.name, "mknod", DISK, "b", "7", device.removeprefix("/dev/loop"), timeout=10)
            host.run("cp", package, f"/proc/{lab.leader(node.name)}/root/root/", timeout=10)
        image = f"/proc/{lab.leader('n1')}/root/root/debian-12.raw"
        with open(image, "wb") as file:
            file.write((POWER_OFF_ONCE.ljust(510, b"\0") + b"\x55\xaa").ljust(1 << 20, b"\0"))
        with package_archive.as_installed(lab, tmp_path_factory.mktemp("archive"), package, "virtinst", "xorriso"):
            yield lab
    finally:
        lab.down()
        if device:
            host.run("losetup", "--detach", device, timeout=10)
        if before is None:
            del request.session.stash[LAB]
        else:
            request.session.stash[LAB] = before


def open_log(config, name):
    """Open a file for what is typed and printed, for the next edition of the page."""
    folder = config.rootpath / "build/lab"
    folder.mkdir(parents=True, exist_ok=True)
    return (folder / f"{name}.txt").open("w")


@pytest.fixture
def log(request):
    """What a test types, and what that prints."""
    with open_log(request.config, request.node.name) as file:
        yield file


@pytest.fixture(scope="module")
def started(bare, checkout, request):
    """The nodes after the page's steps for a cluster, and what was wrong with these steps."""
    page = (checkout / "docs/getting-started.md").read_text()
    for name, content in typed_page.files(page).items():
        bare.write_file("n1", f"/root/{name}", content)
    steps = page.partition("\n## 6. ")[0]
    with open_log(request.config, "getting-started") as file:
        return typed_page.type_in(bare, steps, file, given=PASSWORD)


def list_online(lab):
    """Return the nodes that n1 sees."""
    return re.findall(r"n\d", lab.run("n1", "crm_node", "--partition", timeout=30).out)


def test_getting_started_leads_from_bare_hosts_to_a_fenced_cluster(bare, started):
    assert started == []
    assert list_online(bare) == ["n1", "n2"]


@pytest.mark.usefixtures("started")
def test_a_host_that_was_replaced_gets_its_place_again(bare, checkout, log):
    page = (checkout / "docs/maintenance.md").read_text()
    # As good as a new host: the same files of getting-started are in place, and nothing of the cluster.
    bare.run("n2", "pcs", "cluster", "destroy", timeout=300)
    forget = "rm -rf /etc/corosync/* /etc/pacemaker/authkey /var/lib/pcsd/*"
    # pcsd may not end by itself right after a request.
    forget += "; systemctl kill --signal=KILL pcsd; systemctl restart pcsd"
    bare.write_file("n1", "/etc/kvmha/backup.key", "secret\n", mode=0o600)
    bare.run("n2", "sh", "-c", forget, timeout=240)
    assert typed_page.type_in(bare, typed_page.section(page, "Replace a broken host"), log, given=PASSWORD) == []
    assert list_online(bare) == ["n1", "n2"]
    assert bare.run("n2", "cat", "/etc/kvmha/backup.key", timeout=60).out == "secret\n"


@pytest.mark.usefixtures("started")
def test_the_whole_configuration_is_restored(bare, checkout, log):
    bare.run("n1", "sh", "-c", "cd /root && pcs config backup demo", timeout=60)
    page = (checkout / "docs/maintenance.md").read_text()
    assert typed_page.type_in(bare, typed_page.section(page, "Back up the cluster's own files"), log) == []
    assert list_online(bare) == ["n1", "n2"]


@pytest.mark.usefixtures("started")
def test_getting_started_leads_to_a_guest_that_survives_a_power_cut(bare, checkout, log):
    page = (checkout / "docs/getting-started.md").read_text()
    bare.run("n1", "apt-get", "install", "--no-install-recommends", "virtinst", "xorriso", timeout=900)
    for title in ("6. Create a guest", "7. Cut the power"):
        assert typed_page.type_in(bare, typed_page.section(page, title), log, given=PASSWORD) == []


@pytest.mark.usefixtures("started")
def test_a_node_is_added(bare, checkout, log):
    started = (checkout / "docs/getting-started.md").read_text()
    description = typed_page.files(started)["cluster.yaml"]
    second = description[description.index("  - name: n2") :]
    bare.write_file("n1", "/root/cluster.yaml", description + second.replace("n2", "n3").replace(".12", ".13"))
    for title in ("1. Install", "3. Prepare the hosts"):
        text = typed_page.section(started, title).replace("for n in n1 n2;", "for n in n1 n2 n3;")
        text = re.sub("made the certificate of .*", "...", text)
        assert typed_page.type_in(bare, text, log, every=("n3",), given=PASSWORD) == []
    page = (checkout / "docs/maintenance.md").read_text()
    assert typed_page.type_in(bare, typed_page.section(page, "Add a node"), log, given=PASSWORD) == []
    assert list_online(bare) == ["n1", "n2", "n3"]
