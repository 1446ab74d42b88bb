"""Certificates against the real libvirtd and GnuTLS: two hosts in name spaces, with wrong clocks, and renewals.

systemctl is played. libvirtd has no driver for QEMU here; a connection opens its driver for tests.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess

import pytest

from kvmha.cluster.description import render
from kvmha.features.apply import certificates, host_survey
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.host import Host
from kvmha.tools import x509
from tests.unit.features.apply.test_host_checks import OLD_SCRIPT, describe

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/features/apply/")]

HOST = Host()
NODES = ("n1", "n2")
PATIENCE_S = 60.0

OWN_FILES = """
mount --bind "$1/etc" /etc && mount -t tmpfs x /run && mount -t tmpfs x /var/log && echo ready && exec cat
"""

SYSTEMCTL = """#!/bin/sh
echo "$*" >>/run/systemctl.log
case $* in
    *virtproxyd*) exit 1 ;;
    *is-failed*) [ ! -S /run/libvirt/libvirt-admin-sock ] ;;
    *is-active*) [ -S /run/libvirt/libvirt-admin-sock ] ;;
esac
"""

# It dies at the move of one file.
DYING_MV = """#!/bin/sh
[ "$2" != "$DIES_AT" ] || { kill -KILL $PPID; exit 1; }
exec /bin/mv "$@"
"""

# It fails, while a guest migrates for two seconds.
MIGRATING_VIRT_ADMIN = """#!/bin/sh
mkdir -p /run/libvirt/qemu
echo "<job type='none' async='migration out' phase='perform3'/>" >/run/libvirt/qemu/web1.xml
{ sleep 2; echo migrated >>/run/systemctl.log; rm /run/libvirt/qemu/web1.xml; } >/dev/null 2>&1 &
exit 1
"""

LOAD_IN_QEMU = "qemu-img info --object tls-creds-x509,id=tls,dir=/etc/pki/qemu,endpoint=server null-co://"


class Hosts:
    """Two hosts with their own /etc and /run in one private network; it stands in for RootShell too."""

    host = HOST
    here = "n1"

    def __init__(self, folder, stack):
        self.folder = folder
        self.stack = stack
        self.store = folder / "certificates"
        self.script = render.render(describe())["libvirt/certificates.sh"]
        self.env = {"PATH": f"{folder}/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        self.daemons = {}
        (folder / "bin").mkdir()
        for name, text in (("systemctl", SYSTEMCTL), ("mv", DYING_MV)):
            (folder / "bin" / name).write_text(text)
            (folder / "bin" / name).chmod(0o755)
        addresses = "ip link set lo up && ip address add 10.0.0.1 dev lo && ip address add 10.0.0.2 dev lo"
        network = self._hold("unshare", "--net", "sh", "-c", f"{addresses} && echo ready && exec cat")
        self.pids = {}
        for node in NODES:
            etc = folder / node / "etc"
            (etc / "libvirt").mkdir(parents=True)
            for name in ("passwd", "group", "ld.so.cache"):
                shutil.copy(f"/etc/{name}", etc)
            shutil.copytree("/etc/ssl", etc / "ssl", ignore=shutil.ignore_patterns("certs", "private"))
            conf = f'listen_addr = "10.0.0.{node[1]}"\nauth_unix_rw = "none"\nauth_unix_ro = "none"\n'
            (etc / "libvirt/libvirtd.conf").write_text(conf)
            enter = ("nsenter", f"--target={network}", "--net", "unshare", "--mount")
            self.pids[node] = self._hold(*enter, "sh", "-c", OWN_FILES, "sh", str(folder / node))

    def _hold(self, *argv):
        process = self.stack.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert process.stdout.readline() == b"ready\n"
        return process.pid

    def enter(self, node, clock=""):
        faked = ("faketime", "--exclude-monotonic", "-m", clock) if clock else ()
        return ("nsenter", f"--target={self.pids[node]}", "--net", "--mount", *faked)

    def run(self, node, script, *arguments, given="", clock=""):
        argv = (*self.enter(node, clock), "sh", "-c", script, "sh", *arguments)
        done = HOST.run(*argv, given=given, env=self.env, timeout=PATIENCE_S, ok=None)
        if done.rc:
            raise ApplyError(f"{node}: {done.err}")
        return done.out

    def on_each(self, nodes, function):
        return {node: function(node) for node in nodes}

    def start(self, node, clock=""):
        """Start libvirtd, and return its error if it ends."""
        log = self.folder / f"{node}.log"
        argv = (*self.enter(node, clock), "libvirtd", "--listen")
        env = {**self.env, "LIBVIRT_DRIVER_DIR": f"{self.folder}/bin"}
        with log.open("w") as errors:
            daemon = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stderr=errors, env=env, start_new_session=True)
        self.daemons[node] = daemon
        self.stack.callback(self.stop, node)
        for _ in HOST.poll(PATIENCE_S, 0.1):
            if daemon.poll() is not None:
                self.stop(node)
                return log.read_text()
            with contextlib.suppress(ApplyError):
                self.run(node, "virsh --connect test+unix:///default hostname")
                return ""
        raise AssertionError(log.read_text())

    def stop(self, node):
        if daemon := self.daemons.pop(node, None):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(daemon.pid, 9)
            daemon.wait()
            self.run(node, "rm -rf /run/libvirt /run/libvirtd.pid")

    def connect(self, clock=""):
        """Let each host call the other by TLS."""
        for node, other in (NODES, NODES[::-1]):
            self.run(node, f"virsh --connect test+tls://10.0.0.{other[1]}/default hostname", clock=clock)

    def install_old(self, made_at):
        """Give the hosts certificates for ten years, as kvmha 0.4.0 made them."""
        self.run("n1", OLD_SCRIPT.read_text(), str(self.store), clock=made_at)
        for node in NODES:
            shutil.copytree(self.store / node / "etc", self.folder / node / "etc", dirs_exist_ok=True)

    def plan(self, *, replaces_all=False):
        surveys = {node: host_survey.parse_survey(node, self.run(node, host_survey.SURVEY)) for node in NODES}
        return certificates.plan_certificates(HOST, describe(), surveys, str(self.store), replaces_all=replaces_all)

    def renew(self, **options):
        plan = self.plan(**options)
        certificates.install_certificates(self, plan, self.script, print)
        return plan.receivers

    def assert_timeless(self):
        for node in NODES:
            files = list((self.folder / node).glob("etc/pki/*/*cert.pem"))
            assert len(files) == 6
            assert all(x509.parse(file.read_text())[0].is_timeless for file in files)
        assert self.plan().receivers == ()


@pytest.fixture
def hosts(tmp_path):
    programs = ("libvirtd", "virt-admin", "qemu-img", "faketime", "openssl")
    missing = [name for name in programs if HOST.which(name) is None]
    if missing:
        pytest.skip(f"not installed: {', '.join(missing)}")
    if os.geteuid():
        pytest.skip("needs root")
    with contextlib.ExitStack() as stack:
        yield Hosts(tmp_path, stack)


@pytest.mark.parametrize("clock", ["1970-01-02 00:00:00", "2199-01-01 00:00:00"])
def test_libvirt_works_with_any_clock_once_the_old_certificates_are_renewed(hosts, clock):
    hosts.install_old("1 year ago")
    assert "certificate" in hosts.start("n1", clock)
    with pytest.raises(ApplyError, match="certificate"):
        hosts.run("n1", LOAD_IN_QEMU, clock=clock)
    assert hosts.renew() == NODES
    assert (hosts.start("n1", clock), hosts.start("n2")) == ("", "")
    hosts.connect(clock)
    hosts.run("n1", LOAD_IN_QEMU, clock=clock)


def test_running_daemons_take_the_renewed_certificates_without_a_restart(hosts):
    hosts.install_old("3600 days ago")
    assert (hosts.start("n1"), hosts.start("n2")) == ("", "")
    with pytest.raises(ApplyError, match=r"certificate|TLS"):
        hosts.connect("next year")
    hosts.renew()
    hosts.connect("next year")
    hosts.assert_timeless()
    for node in NODES:
        assert "start" not in hosts.run(node, "cat /run/systemctl.log")


def test_a_daemon_that_cannot_be_told_is_restarted_after_its_migrations(hosts):
    hosts.install_old("3600 days ago")
    assert hosts.start("n1") == ""
    refusing = hosts.folder / "bin/virt-admin"
    refusing.write_text(MIGRATING_VIRT_ADMIN)
    refusing.chmod(0o755)
    hosts.renew()
    assert hosts.run("n1", "tail -n 4 /run/systemctl.log").startswith("migrated\ntry-restart libvirtd.service\n")


@pytest.mark.parametrize("name", ["CA/cacert.pem", "libvirt/servercert.pem", "libvirt/private/serverkey.pem"])
def test_a_renewal_that_is_killed_leaves_hosts_that_start_and_trust_each_other(hosts, name):
    hosts.install_old("3600 days ago")
    plan = hosts.plan()
    certificates.install_certificates(hosts, plan.replace(receivers=("n1",)), hosts.script, print)
    hosts.env["DIES_AT"] = f"/etc/pki/{name}"
    with pytest.raises(ApplyError):
        hosts.renew()
    del hosts.env["DIES_AT"]
    assert (hosts.start("n1"), hosts.start("n2")) == ("", "")
    hosts.connect()
    assert hosts.renew() == ("n2",)
    hosts.connect("next year")
    hosts.assert_timeless()


@pytest.mark.parametrize("kept", ["everything", "the key", "nothing"])
def test_certificates_are_renewed_after_their_end(hosts, kept):
    hosts.install_old("11 years ago")
    assert "has expired" in hosts.start("n1")
    if kept != "everything":
        key = (hosts.store / certificates.KEY).read_text()
        shutil.rmtree(hosts.store)
        assert "n1, n2: certificates end within 90 days, and are not renewed" in hosts.plan().warning
    if kept == "the key":
        hosts.store.mkdir()
        (hosts.store / certificates.KEY).write_text(key)
    assert not hosts.plan(replaces_all=kept == "nothing").warning
    assert hosts.renew(replaces_all=kept == "nothing") == NODES
    assert "start libvirtd-tls.socket libvirtd.service" in hosts.run("n1", "cat /run/systemctl.log")
    assert (hosts.start("n1"), hosts.start("n2")) == ("", "")
    hosts.connect()
    hosts.assert_timeless()
