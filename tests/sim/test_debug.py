"""kvmha --debug and trace_ra: all nodes' calls are shown, nothing else changes, and no secret appears."""

from __future__ import annotations

import base64
import dataclasses
import io
import json
import re
import urllib.request

import pytest

from kvmha.trace import LINE
from tests.sim import clusters, driver
from tests.sim.guest_stories import FILE, rewrite
from tests.sim.guests import END, STOP
from tests.sim.verbs import alerts, find_cases, images
from tests.sim.verbs.cluster import DESCRIPTION, edit_description
from tests.sim.verbs.guests import IMAGE, NEW, find_qemu, with_files

MARK = "M4RK3D"
"""Each secret begins with it."""

TRACED_CASES = (
    "cluster setup /root/cluster.yaml",
    "snapshot create db1",
    "disk move db1 vda one",
    "drill run migrate --guest db1",
    "site switch web1",
    "backup run web1 (DRBD)",
)
"""Each reaches other nodes in a way of its own."""


def check_secrets(text):
    for secret in (MARK, base64.b64encode(MARK.encode()).decode(), "$6$"):
        assert secret not in text
    return text


def trace(world, line, rc=0, given=""):
    """Return the trace of a command on n1, which has no secret."""
    done = world.kvmha("n1", f"--debug {line}", rc=rc, given=given)
    world.settle()
    assert not LINE.search(done.out)
    return "".join(LINE.findall(check_secrets(done.err)))


def has_call(text, node, call):
    return bool(re.search(rf"debug: \S+ {node} \d+\.\d{{3}}s {call}", text))


def test_the_calls_of_all_nodes_are_shown():
    world = clusters.three_nodes()
    line = "cluster check --live --json"
    plain = world.kvmha("n1", line)
    done = world.kvmha("n1", f"{line} --debug", rc=plain.rc)
    assert json.loads(done.out) == json.loads(plain.out)
    assert LINE.sub("", done.err) == plain.err
    assert has_call(done.err, "n1", "cibadmin --query.* -> exit 0")
    assert has_call(done.err, "n2", "ssh: kvmha at-node cluster-facts -> exit 0")
    assert has_call(done.err, "n2", "cibadmin")


@pytest.mark.parametrize("case", [case for case in find_cases() if str(case) in TRACED_CASES], ids=str)
def test_a_traced_verb_does_its_work(case):
    assert driver.find_steps(dataclasses.replace(case, line=f"{case.line} --debug"))


def test_no_password_of_a_fence_device_appears():
    world = edit_description(clusters.three_nodes(), "password: kvmha", f"password: {MARK}")
    assert "cibadmin --patch" in trace(world, f"cluster apply {DESCRIPTION}")
    assert MARK in world.run("n1", "cibadmin", "--query").out
    assert has_call(trace(world, "fence prove"), "n2", r"\S*fence_ipmilan")
    for line in (f"cluster diff {DESCRIPTION}", "cluster describe", "cluster check --live", "status"):
        assert trace(world, line, rc=None)


def test_no_password_of_a_console_and_no_key_of_backups_appears_in_commands_or_agents():
    world = with_files()
    key = "password_file: /etc/kvmha/backup.key"
    edit_description(world, key, f"{key}, environment_file: /etc/kvmha/backup.env")
    for node in world.nodes.values():
        node.files.put("/etc/kvmha/backup.key", f"{MARK}\n", 0o600)
        node.files.put("/etc/kvmha/backup.env", f"B2_ACCOUNT_ID={MARK}\n", 0o600)
    trace(world, f"cluster apply {DESCRIPTION}")
    rewrite(world, "</devices>", f"<graphics type='vnc' passwd='{MARK}'/></devices>")
    trace(world, f"guest add {FILE} prefers=n3")
    qemu = find_qemu(world, "new1")
    pair = '<instance_attributes id="traced"><nvpair id="traced-ra" name="trace_ra" value="1"/></instance_attributes>'
    assert world.run("n1", "cibadmin", "--modify", "--xml-text", f'<primitive id="new1">{pair}</primitive>').rc == 0
    world.settle()
    assert find_qemu(world, "new1") is qemu
    assert has_call(trace(world, "migrate new1 n2"), "n3", "libvirt: ")
    assert has_call(trace(world, "backup run new1"), "n2", ".*restic ")
    world.guests.allow("new1", END, STOP)
    for line in ("guest show new1", "backup list new1", "guest stop new1", "guest start new1"):
        assert trace(world, line)
    assert world.run("n1", "cibadmin", "--delete", "--xpath", "//instance_attributes[@id='traced']").rc == 0
    world.settle()
    folder = "/var/lib/heartbeat/trace_ra/VirtualDomain"
    files = [
        node.files.read(f"{folder}/{name}") for node in world.nodes.values() for name in node.host.list_names(folder)
    ]
    of_agents = check_secrets(b"".join(files).decode())
    assert has_call(of_agents, "n3", r"libvirt: \S+migrate")
    assert has_call(of_agents, r"n\d", r"libvirt: virConnect.createXML\(\.\.\., \d+\) -> ok")


def test_no_login_of_a_guest_and_no_user_data_appears():
    world = with_files()
    world.nodes["n1"].files.put("/root/user-data", f"#cloud-config\nruncmd: [echo {MARK}]\n")
    world.guests.allow("new1", END)
    login = "user-data=/root/user-data user=admin password-file=-"
    shown = trace(world, f"guest create new1 {NEW} disk=16M pool=one image={IMAGE} {login}", given=f"{MARK}\n")
    assert "openssl passwd" in shown
    assert trace(world, f"guest import ssh://root:{MARK}@n2/101", rc=2)


@pytest.fixture
def urls(monkeypatch):
    """Answer each request of the web with an image, and return the URLs that were asked for."""
    asked = []

    def answer(_opener, request, timeout):
        asked.append(request.full_url)
        body = io.BytesIO(images.CONTENT)
        body.length = len(images.CONTENT)
        return body

    monkeypatch.setattr(urllib.request.OpenerDirector, "open", answer)
    return asked


def test_no_login_of_a_download_appears(urls):
    world = clusters.empty_nodes()
    shown = trace(world, f"image add https://me:{MARK}@images.invalid/win.iso?signature={MARK}")
    assert has_call(shown, "n2", "ssh: kvmha at-node image-fetch")
    assert MARK in urls[0]
    assert images.has_images(images.CONTENT)(world)


def test_no_recipient_of_alerts_appears(urls):
    world = alerts.with_held_back()
    recipients = f"mail {MARK}@example.org\nwebhook https://chat.invalid/{MARK}\n"
    world.nodes["n1"].files.put("/etc/kvmha/alert.conf", recipients)
    assert has_call(trace(world, "alerts --tell"), "n1", "sendmail")
    assert MARK.encode() in world.nodes["n1"].files.read(alerts.MAILBOX)
    assert MARK in urls[0]
