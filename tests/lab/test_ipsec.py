"""IPsec between two sites as the manual sets it up, on nodes with kernels of their own, which have ESP."""

from __future__ import annotations

import contextlib
import os
import re
import secrets
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kvmha.host import Host
from kvmha.lab.plan import UML, make_plan
from tests.conftest import CHECKOUT
from tests.lab import package_archive, typed_page
from tests.lab.site_line import site_line
from tests.lab.story_lab import StoryLab

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(2400),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/cluster/description/"),
]

PAGE = typed_page.section((CHECKOUT / "docs/between-sites.md").read_text(), "IPsec")
(CONF,) = re.findall(r"^```\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
(PATH,) = re.findall(r"`(/etc/swanctl/.*?)`", PAGE)
INSTALL, START = (command for _where, command, _output in typed_page.commands(PAGE))

COUNT = """\
table ip line {
    counter encrypted {}
    counter other {}
    chain forward {
        type filter hook forward priority 0
        udp dport { 500, 4500 } accept
        ip protocol esp counter name encrypted accept
        counter name other
    }
}
"""

BYTES = 2 << 20
LIMIT = 600


@contextlib.contextmanager
def bare_lab(name, count):
    plan = make_plan(f"{name}-{os.getpid()}", nodes=2, kernel=UML)
    lab = StoryLab(Host(), plan.replace(nodes=plan.nodes[:count]))
    try:
        lab.up(lambda _phase, _text: None, bare=True)
        yield lab
    finally:
        lab.down()


@pytest.fixture
def line(tmp_path):
    """Two nodes at the site a and one at b, whose root logs in at the other site. apt offers them strongSwan."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    if "VERSION_CODENAME=bookworm" not in Path("/etc/os-release").read_text():
        pytest.skip("this machine gets no packages of bookworm")
    with contextlib.ExitStack() as stack:
        labs = [stack.enter_context(bare_lab(name, count)) for name, count in (("paris", 2), ("lyon", 1))]
        (tmp_path / "status").write_text(labs[0].run("n1", "cat", "/var/lib/dpkg/status", timeout=LIMIT).out)
        labs[0].host.run("sh", "-c", package_archive.FETCH, str(tmp_path), *INSTALL.split()[2:], timeout=LIMIT)
        for lab in labs:
            stack.enter_context(package_archive.served(lab, tmp_path / "archives"))
        line = stack.enter_context(site_line(*labs))
        for site in line.labs:
            stack.enter_context(line.root_login(at=site))
        yield line


def set_up(line, site, node, secret):
    lab = line.labs[site]
    text = CONF.replace("SECRET", secret)
    if site == "b":
        text = re.sub("(local|remote)_ts", lambda found: "local_ts" if found[1] == "remote" else "remote_ts", text)
    lab.write_file(node, PATH, text, mode=0o600)
    script = f"apt-get update && DEBIAN_FRONTEND=noninteractive {INSTALL} --yes && {START}"
    lab.run(node, "sh", "-c", script, timeout=LIMIT)


def fetch(line, site, node, source, timeout_s=180):
    """Tell whether a node gets data from a host of the other site. For the first, its kernel loads modules."""
    script = f"ssh -o ConnectTimeout={timeout_s} {source} head -c {BYTES} /dev/zero | wc -c"
    return int(line.labs[site].run(node, "sh", "-c", script, timeout=LIMIT).out) == BYTES


def run_nft(line, *words, given=""):
    lab = line.labs["a"]
    return lab.host.run("ip", "netns", "exec", lab.plan.netns, "nft", *words, given=given, timeout=60).out


def carried(line, counter):
    """Return the bytes that the line has carried, and begin again."""
    return int(re.search(r"bytes (\d+)", run_nft(line, "reset", "counter", "ip", "line", counter))[1])


def test_the_line_carries_only_ike_and_esp_also_after_a_power_cut(line):
    run_nft(line, "-f", "-", given=COUNT)
    assert fetch(line, "b", "n1", "a1")
    assert carried(line, "other") > BYTES

    secret = secrets.token_hex(32)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda where: set_up(line, *where, secret), [("a", "n1"), ("a", "n2"), ("b", "n1")]))
    carried(line, "other")
    assert fetch(line, "b", "n1", "a1")
    assert fetch(line, "a", "n2", "b1")
    assert fetch(line, "b", "n1", "a2")
    assert (carried(line, "encrypted") > 3 * BYTES, carried(line, "other")) == (True, 0)

    # The other site still has the connection, and only that site sends. libvirt would be half of the boot.
    home = line.labs["a"]
    home.run("n2", "sh", "-c", "ln -sf /dev/null /etc/systemd/system/libvirtd.service && sync", timeout=LIMIT)
    home.power("n2", "cycle")
    home.wait_booted("n2")
    assert any(fetch(line, "b", "n1", "a2", 30) for _ in home.host.poll(400, 1))
    assert carried(line, "other") == 0

    home.run("n1", "systemctl", "stop", "strongswan", timeout=LIMIT)
    assert not fetch(line, "a", "n1", "b1", 30)
