"""validate-all at level 20, on a node where the guest's file system is not mounted."""

from __future__ import annotations

import io

import pytest

from kvmha.ocf import codes
from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import VirtualDomain
from tests.unit.resources.virtual_domain.calls import UUID, reason

XML = f"""<domain type='kvm'><name>web1</name><uuid>{UUID}</uuid><memory unit='MiB'>512</memory><devices>
<disk type='file'><source file='/vma/web1.img'/><target dev='vda'/></disk></devices></domain>"""


@pytest.fixture
def check(host, libvirt, monkeypatch):
    def call(xml=XML, awaited="/vma/", **params):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(xml.encode())))
        params["config"] = "/vma/web1.xml"
        env = OcfEnv(action="validate-all", check_level=20, node="n2", params=params, meta={"kvmha_awaited": awaited})
        files = dict(host.files)
        code = run_action(VirtualDomain, env, host)
        assert host.files == files
        assert "create" not in libvirt.calls
        return code

    return call


def test_nothing_is_missed_below_a_mount_that_comes_later(check, capfd):
    assert check(snapshot="/vma/saved") == codes.SUCCESS
    assert capfd.readouterr().err == ""


def test_what_lies_elsewhere_is_missed(check, capfd):
    assert check(awaited="/vm") == codes.ERR_GENERIC
    assert reason(capfd).startswith("config=/vma/web1.xml")
    assert check(XML.replace("/vma/", "/vmab/")) == codes.ERR_GENERIC
    assert reason(capfd).startswith("disk /vmab/web1.img")


def test_this_libvirt_is_judged_by_the_definition_of_another_node(check, libvirt, capfd):
    libvirt.define_guest().starts_with_host = True
    assert check() == codes.ERR_INSTALLED
    assert "autostart is on" in reason(capfd)


def test_a_definition_that_no_node_has_is_not_taken_for_checked(check, capfd):
    assert check("") == codes.SUCCESS
    assert "start not checked" in capfd.readouterr().err


def test_memory_that_lacks_now_is_a_warning(check, host, capfd):
    host.files["/proc/meminfo"] = b"MemAvailable: 102400 kB\n"
    assert check() == codes.SUCCESS
    assert "n2 has 100 MiB free" in capfd.readouterr().err
