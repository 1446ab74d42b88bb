"""The example of site.hook against a real BIND in a network of its own, with the files of the manual."""

from __future__ import annotations

import os
import re
import signal

import pytest

from kvmha.features.site import arrival
from kvmha.host import system_log
from kvmha.policy.sites.site import SiteSettings
from tests import private_libvirt
from tests.conftest import CHECKOUT
from tests.lab import typed_page
from tests.zoo.one_node import ADDRESS, one_node

pytestmark = [pytest.mark.slow, pytest.mark.system, pytest.mark.covers("kvmha/features/site/")]

PAGE = typed_page.section((CHECKOUT / "docs/between-sites.md").read_text(), "Addresses in DNS")
SERVER, LIST = re.findall(r"^```\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
(KEYGEN,) = re.findall(r"`(tsig-keygen .*?)`", PAGE)

SETTINGS = SiteSettings(of="paris", password_file="", hook=str(CHECKOUT / "packaging/examples/nsupdate-hook"))

OPTIONS = "options { recursion no; notify no; dnssec-validation no; pid-file none; };\ncontrols { };\n"
ZONE = f"""\
$TTL 3600
@ SOA ns1 root 1 3600 600 86400 60
@ NS ns1
ns1 A {ADDRESS}
web1 A 192.0.2.99
web1 TXT stays
mail A 192.0.2.25
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    if missing := private_libvirt.missing():
        pytest.skip(f"needs {missing}")
    with one_node(tmp_path_factory.mktemp("dns")) as node:
        if not node.which("named"):
            pytest.skip("bind9 is not installed")
        node.write("/etc/hosts", f"{ADDRESS} ns1.example.org\n")
        yield node


@pytest.fixture
def server(node, monkeypatch):
    """The name server's process id."""
    monkeypatch.setattr(system_log, "write", lambda *_words, **_how: None)
    node.write("/etc/bind/named.conf", OPTIONS + SERVER)
    node.write("/var/lib/bind/example.org", ZONE)
    node.write("/etc/kvmha/dns.conf", LIST)
    # named gives up root's right to write in the folders of others.
    node.sh(f"chown root /var/lib/bind; rm -f /var/lib/bind/*.jnl; {KEYGEN}; cp /etc/bind/kvmha.key /etc/kvmha/dns.key")
    log = node.folder / "named.log"
    pid = node.start("sh", "-c", "cd /var/lib/bind && exec named -g -n 1", log=str(log))
    try:
        assert any(look_up(node, "mail") == ["192.0.2.25"] for _ in node.poll(60, 0.2)), log.read_text()
        yield pid
    finally:
        os.kill(pid, signal.SIGCONT)
        node.end(pid)


def look_up(node, name, kinds=("A", "AAAA")):
    questions = [word for kind in kinds for word in (f"{name}.example.org", kind)]
    return node.run("dig", f"@{ADDRESS}", "+short", "+tries=1", *questions, timeout=30, ok=None).out.split()


def arrive(node, guest, site):
    """Have kvmha call the hook as after a switch, and return its error."""
    arrived = arrival.wait_for_arrival(
        node, site, SETTINGS, guest, lambda _guest: "n1", reason="planned", probe="", wait_s=0, say=print
    )
    return arrived.hook_error or ""


def test_the_names_of_a_guest_follow_it_there_and_back(node, server):
    assert arrive(node, "web1", "paris") == ""
    assert (look_up(node, "web1"), look_up(node, "www")) == (["192.0.2.10", "2001:db8:1::10"], ["192.0.2.10"])
    assert arrive(node, "web1", "lyon") == ""
    assert look_up(node, "web1") == look_up(node, "www") == ["198.51.100.10"]
    assert look_up(node, "web1", ["TXT"]) == ['"stays"']


@pytest.mark.parametrize(
    ("harm", "guest", "message"),
    [
        ("true", "db1", ""),
        ("true", "server", ""),
        ("tsig-keygen kvmha >dns.key", "web1", "web1.example.org: not changed by ns1.example.org: .*BADSIG"),
        ("echo mail lyon mail.example.org 192.0.2.1 >>dns.conf", "mail", "not changed by ns1.example.org: .*REFUSED"),
        ("sed -i s/198.51.100.10/198.51.100/ dns.conf", "web1", "web1.example.org: not changed by .*dotted quad"),
        ("sed -i s/198.51.100.10// dns.conf", "web1", "web1.example.org has no address at lyon"),
        ("sed -i /lyon/d dns.conf", "web1", "web1 has no address at lyon"),
        ("sed -i /^server/d dns.conf", "web1", "no line 'server HOST'"),
        ("rm dns.key", "web1", "dns.key: cannot be read"),
    ],
)
def test_nothing_is_changed(node, server, harm, guest, message):
    node.sh(f"cd /etc/kvmha; {harm}")
    error = arrive(node, guest, "lyon")
    assert re.search(message, error) if message else error == "", error
    assert (look_up(node, "web1"), look_up(node, "mail")) == (["192.0.2.99"], ["192.0.2.25"])


def test_a_silent_server_is_named_before_kvmha_ends_the_hook(node, server):
    os.kill(server, signal.SIGSTOP)
    assert "web1.example.org: no answer from ns1.example.org within 10 s" in arrive(node, "web1", "lyon")
