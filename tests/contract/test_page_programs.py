"""What the page in Cockpit runs, as its package installs it: with real sudo, a private libvirt, and a CIB in a file."""

from __future__ import annotations

import contextlib
import json
import os
import pty
import select
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests import private_libvirt
from tests.conftest import CHECKOUT
from tests.unit.fixed_cib import CLUSTER

pytestmark = [pytest.mark.system, pytest.mark.covers("cockpit/")]

PROGRAMS = "/usr/libexec/cockpit-kvmha"
UUID = "5a1c0000-0000-4000-8000-000000000001"

# Users and the package's files stay in the test's folder.
PREPARE = f"""\
for path in etc usr var/lib var/log; do
    mkdir -p "upper/$path" "work/$path"
    mount -t overlay overlay -o "lowerdir=/$path,upperdir=$PWD/upper/$path,workdir=$PWD/work/$path" "/$path"
done
"{CHECKOUT}/packaging/install-cockpit" /
sh "{CHECKOUT}/packaging/debian/cockpit-kvmha.postinst"
for path in /usr/sbin/cibadmin /usr/sbin/crm_mon; do
    mv $path $path.real
    printf '#!/bin/sh\\nCIB_file=/etc/cib.xml exec "$0.real" "$@"\\n' > $path
    chmod 755 $path
done
useradd --no-create-home --groups kvmha-watchers wanda
useradd --no-create-home sam
echo 'Defaults env_keep += PYTHONPATH' > /etc/sudoers.d/lax
"""

KVMHA = f"""\
#!/bin/sh
export PYTHONPATH="$PYTHONPATH:{CHECKOUT}" PYTHONPYCACHEPREFIX='{sys.pycache_prefix or ""}'
exec unshare --uts sh -c 'hostname n1; exec "$0" -m kvmha "$@"' "{sys.executable}" "$@"
"""

SECRET = "example"

FENCING = f"""\
<primitive id="fence" class="stonith" type="fence_ipmilan"><instance_attributes id="fence-ia">
<nvpair id="fence-password" name="password" value="{SECRET}"/></instance_attributes></primitive></resources>"""

STATUS = """\
<status><node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"><lrm id="1">
<lrm_resources><lrm_resource id="db1" class="ocf" provider="kvmha" type="VirtualDomain">
<lrm_rsc_op id="db1_last_0" operation_key="db1_start_0" operation="start" call-id="1" rc-code="0" op-status="0"
 interval="0" transition-key="1:1:0:a" transition-magic="0:0;1:1:0:a"/></lrm_resource></lrm_resources></lrm>
</node_state><node_state id="2" uname="n2" in_ccm="false" crmd="offline" join="down" expected="down"/></status>"""

COROSYNC = """\
totem {\n version: 2\n cluster_name: demo\n}\nquorum {\n provider: corosync_votequorum\n two_node: 1\n}\nnodelist {
 node {\n name: n1\n nodeid: 1\n ring0_addr: 192.0.2.1\n }
 node {\n name: n2\n nodeid: 2\n ring0_addr: 192.0.2.2\n }\n}
"""

SYSINFO = f"<sysinfo type='smbios'><oemStrings><entry>{SECRET}</entry></oemStrings></sysinfo><devices>"

# They do no more than the real ones with these arguments; tests/lab/test_cockpit_console.py has those.
SYSTEMD = {
    "systemd-run": 'exec < "${3#*file:}"; shift 3; exec 3<&0 > out 2>&1\n"$@" <&3 &\necho $! > pid',
    "systemctl": 'kill -USR1 "$(cat pid)"',
}

DIGEST = "import hashlib, sys; print(hashlib.sha256(sys.stdin.buffer.read()).hexdigest())"


@pytest.fixture(scope="module", autouse=True)
def node(tmp_path_factory):
    """This process is on n1, where db1 runs."""
    if missing := private_libvirt.missing() or (not shutil.which("sudo") and "sudo"):
        pytest.skip(f"needs {missing}")
    libvirt = private_libvirt.PrivateLibvirt(tmp_path_factory.mktemp("page"), PREPARE)
    try:
        with libvirt, libvirt.in_network():
            Path("/usr/bin/kvmha").write_text(KVMHA)
            Path("/usr/bin/kvmha").chmod(0o755)
            xml = private_libvirt.DOMAIN.format(name="db1", uuid=UUID, disks="<serial type='pty'/>")
            Path("/etc/db1.xml").write_text(xml.replace("<devices>", SYSINFO))
            libvirt.virsh("create", "--paused", "/etc/db1.xml")
            Path("/etc/corosync/corosync.conf").write_text(COROSYNC)
            text = CLUSTER.replace("</resources>", FENCING).replace('"3.16.2"', '"3.16.1" have-quorum="1"')
            Path("/etc/cib.xml").write_text(text.replace("<status/>", STATUS))
            yield libvirt
    finally:
        libvirt.end()


def as_user(user, *argv):
    return ["setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", *argv]


def sudo(user, *argv, **how):
    argv = as_user(user, "sudo", "--non-interactive", *argv)
    return subprocess.run(argv, capture_output=True, text=True, timeout=120, check=False, **{"cwd": "/", **how})


def ask(line, **how):
    return sudo("wanda", f"{PROGRAMS}/ask", *line.split(), **how)


def test_a_watcher_gets_answers_without_secrets():
    assert SECRET in subprocess.check_output(["kvmha", "guest", "show", "db1", "--json"], text=True)
    lines = ("status --json", "guest show db1 --json", "whatif kill n1 --json", "disk list db1 --json", "status")
    answers = [ask(line) for line in lines]
    assert [done for done in answers if done.returncode > 1 or "Traceback" in done.stderr] == []
    assert SECRET not in str(answers)
    status, guest, prediction, disks = (json.loads(done.stdout) for done in answers[:-1])
    assert (status["guests"][0]["nodes"], guest["node"], "phases" in prediction, disks) == (["n1"], "n1", True, [])
    assert "db1" in answers[-1].stdout


def test_a_watcher_gets_nothing_else_and_a_stranger_nothing():
    before = Path("/etc/cib.xml").read_bytes()
    for line in ("guest stop db1", "guest console db1", "status --html /etc/written"):
        assert "you may only watch" in ask(line).stderr
    for user, *argv in (("wanda", "kvmha", "status"), ("sam", f"{PROGRAMS}/ask", "status")):
        assert "a password is required" in sudo(user, *argv).stderr
    assert "not allowed to set" in sudo("wanda", "A=b", f"{PROGRAMS}/ask", "status").stderr
    assert (Path("/etc/cib.xml").read_bytes(), os.path.exists("/etc/written")) == (before, False)


def test_neither_the_environment_nor_the_folder_of_a_watcher_counts():
    os.makedirs("/run/own/kvmha")
    Path("/run/own/kvmha/__init__.py").write_text("raise SystemExit('the module of the caller')")
    done = ask("tasks --json", cwd="/run/own", env={**os.environ, "PYTHONPATH": "/run/own"})
    assert done.stdout.startswith('{"tasks":'), done.stderr


def test_a_question_that_goes_on_ends_with_its_input():
    argv = as_user("wanda", "sudo", "--non-interactive", f"{PROGRAMS}/ask", "status", "--watch", "--json")
    in_background = ("sh", "-c", 'trap "" INT; exec "$@"', "sh", *argv)
    with subprocess.Popen(in_background, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd="/") as feed:
        assert json.loads(feed.stdout.readline())["is_quorate"]
        feed.stdin.close()
        assert feed.wait(60) == 130


class Visit(contextlib.AbstractContextManager):
    """kvmha guest console in a terminal."""

    def __init__(self, user, *options, **variables):
        self.terminal, inside = pty.openpty()
        self.process = subprocess.Popen(
            ["setsid", "--ctty", "kvmha", "guest", "console", "db1", *options], stdin=inside, stdout=inside,
            stderr=inside, env={**os.environ, "SUDO_USER": user, **variables},
        )  # fmt: skip
        os.close(inside)

    def __exit__(self, *_error):
        os.close(self.terminal)
        self.process.wait(60)

    def read(self, words):
        text = ""
        while words not in text:
            assert select.select([self.terminal], [], [], 60)[0], text
            text += os.read(self.terminal, 4096).decode()
        return text


def wait_for(condition):
    until = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < until
        time.sleep(0.05)


def test_a_serial_console_names_its_holder_and_is_taken_only_on_purpose():
    with Visit("ann") as ann:
        ann.read("Escape character")
        with Visit("bob") as bob:
            assert "db1: ann has had its serial console for" in bob.read("--take-over")
            assert (bob.process.wait(60), ann.process.poll()) == (2, None)
        with Visit("bob", KVMHA_REPORT_TAKEN="1") as page:
            assert "db1: ann has had its serial console for" in page.read("--take-over")
            assert page.process.wait(60) == 3
        with Visit("bob", "--take-over") as bob:
            assert "db1: bob has taken its serial console" in ann.read("--take-over")
            assert (ann.process.wait(60), bob.process.poll()) == (2, None)
    # bob's terminal has vanished, and his command could remove nothing.
    with Visit("ann") as ann:
        ann.read("Escape character")


@pytest.mark.parametrize(("size", "sent"), [(8, 8), (9 << 20, 9 << 20), (9 << 20, 5 << 20), (8, 7)])
def test_a_job_gets_its_whole_input_or_is_interrupted(tmp_path, size, sent):
    for name, script in SYSTEMD.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    data = os.urandom(sent)
    job = (sys.executable, "-c", DIGEST)
    done = subprocess.run(
        [f"{PROGRAMS}/start-job", "a.service", str(size), *job], input=data, stdout=subprocess.PIPE, cwd=tmp_path,
        env={"PATH": f"{tmp_path}:/usr/bin"}, timeout=60, check=False,
    )  # fmt: skip
    command = Path(f"/proc/{(tmp_path / 'pid').read_text().strip()}/cmdline")
    with contextlib.suppress(OSError):
        wait_for(lambda: not command.read_bytes())
    whole = subprocess.check_output(job, input=data) if sent == size else b""
    assert ((tmp_path / "out").read_bytes(), done.returncode) == (whole, int(sent < size))
    assert (int(done.stdout.split()[-1]) == size) == (sent == size)
    assert list(Path("/run").glob("kvmha-page*")) == []
