"""In the page, a cloud image of Debian becomes a template and two clones, and one of them gets another address."""

from __future__ import annotations

import pytest

from tests.lab.appliance import libguestfs_on
from tests.lab.cloud_image import ensure_cloud_image
from tests.lab.new_guests import FOLDER, kvmha, pool  # noqa: F401
from tests.lab.test_cockpit import LIT_PIXELS, address, choose, page, visitor, wait_for_row  # noqa: F401

# ruff: noqa: F811

pytestmark = [
    pytest.mark.slow(rare="six boots of an emulated Debian"),
    pytest.mark.timeout(5400),
    pytest.mark.covers("kvmha/features/guests/", "cockpit/"),
]

BOOT_LIMIT_S = 1200

KEY = "/run/template-key"

SOURCES = "/etc/apt/sources.list"

DESCRIBE = "hostname; cat /etc/machine-id /etc/ssh/ssh_host_ed25519_key.pub; ls /etc/cloud/cloud-init.disabled"


def finish(page, last_words):
    page.find("[role=log] + div .notice", limit=BOOT_LIMIT_S)
    page.finish(last_words)


def log_in(cluster, address, command):
    """Return what a command prints in the guest at an address, once it succeeds there."""
    options = ("-i", KEY, "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oConnectTimeout=20")

    def run():
        done = cluster.run("n1", "ssh", "-oBatchMode=yes", *options, f"admin@{address}", command, ok=None, timeout=120)
        return done.out.splitlines() if done.rc == 0 else None

    return cluster.wait(f"admin logs in at {address}", run, limit=BOOT_LIMIT_S)


def make_template(page, key):
    page.click("Guests", "nav")
    page.click("New guest")
    page.fill(name="new1", source="image=", path=f"{FOLDER}/cloud.raw", memory="512", vcpu="1", disk="3G")
    page.fill(network="br0", user="admin", ssh_key=key, address="10.77.0.60/24")
    page.find("summary", "More").click()
    page.fill(stopped=True, override=True)
    page.start(page.find(".command").text)
    page.find("[role=log]", "first boot; watch it", limit=BOOT_LIMIT_S)
    page.click("Show console")
    page.wait("the screen is drawn", lambda: page.script(LIT_PIXELS))
    page.keep_screenshots("first-boot")
    finish(page, "new1: stopped")


def test_two_clones_of_a_template_have_their_own_addresses_and_host_keys(cluster, pool, page, tmp_path_factory):
    cluster.host.run("cp", "--sparse=always", ensure_cloud_image(cluster.host), f"{pool}/cloud.raw", timeout=300)
    cluster.run("n1", "sh", "-c", f"rm -f {KEY}; ssh-keygen -q -t ed25519 -N '' -C admin -f {KEY}")
    make_template(page, cluster.run("n1", "cat", f"{KEY}.pub").out.strip())

    with libguestfs_on(cluster.lab, "n1", tmp_path_factory.mktemp("appliance")):
        seen = []
        for name, own in (("new2", "10.77.0.61"), ("new3", "10.77.0.62")):
            choose(page, "new1", "Clone")
            page.start(f"kvmha guest clone new1 {name} address={own}/24", name=name, address=f"{own}/24")
            finish(page, f"{name}: running on")
            seen.append(log_in(cluster, own, DESCRIBE))
            assert seen[-1][0] == name
        assert [first == second for first, second in zip(*seen)] == [False, False, False, True]

        log_in(cluster, "10.77.0.62", f"echo '# mine' | sudo tee {SOURCES} && sync")
        kvmha(cluster, "n1", "guest", "stop", "new2", "new3")
        # Its menu changes with its state.
        wait_for_row(page, "new3", "stopped")
        choose(page, "new3", "Login and address")
        page.start("kvmha guest set new3 address=10.77.0.63/24", address="10.77.0.63/24")
        finish(page, "new3: gets address at its next start")
        choose(page, "new3", "Login and address")
        page.start("kvmha guest set new3 password-file=-", password="secret7")
        finish(page, "at its next start")

    kvmha(cluster, "n1", "guest", "start", "new3")
    assert log_in(cluster, "10.77.0.63", DESCRIBE) == seen[1]
    assert log_in(cluster, "10.77.0.63", f"cat {SOURCES}; ls /var/lib/cloud/seed") == ["# mine"]
    assert log_in(cluster, "10.77.0.63", "sudo passwd --status admin")[0].split()[:2] == ["admin", "P"]
