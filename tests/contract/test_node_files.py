"""The files of the nodes against the programs that read them: each takes what is rendered for it."""

from __future__ import annotations

import os
import re
import shutil
import sys
from pathlib import Path

import pytest

from kvmha.cluster.description import cluster_yaml, node_files, output_folder, render
from kvmha.features.apply import host_files
from kvmha.host import Completed, Host
from kvmha.tools.fencing import sbd
from tests.cluster_templates import TEMPLATES

HOST = Host()

pytestmark = [pytest.mark.in_node, pytest.mark.pacemaker_tools]


def need(*programs: str) -> None:
    missing = [program for program in programs if HOST.which(program) is None]
    if missing:
        pytest.skip(f"not installed: {', '.join(missing)}")


def need_root() -> None:
    if os.geteuid() != 0:
        pytest.skip("only root has namespaces of its own")


def told(*argv: str, env: dict[str, str] | None = None) -> Completed:
    """Return what a program says. Fails the test with it if it does not end with 0."""
    done = HOST.run(*argv, timeout=120, ok=None, env=env)
    assert done.rc == 0, done.out + done.err
    return done


@pytest.fixture(scope="module", params=TEMPLATES)
def wanted(request, checkout) -> cluster_yaml.ClusterDescription:
    """Return each example's description."""
    return cluster_yaml.read(HOST, f"{checkout}/cluster-templates/{request.param}/cluster.yaml")


@pytest.fixture(scope="module")
def rendered(wanted, tmp_path_factory) -> Path:
    """Return a folder with all that is rendered."""
    path = tmp_path_factory.mktemp("rendered") / "out"
    output_folder.write(HOST, str(path), render.render(wanted), render.file_mode)
    return path


def files(rendered: Path, pattern: str) -> list[Path]:
    found = sorted(rendered.glob(pattern))
    if not found:
        pytest.skip(f"this example has no {pattern}")
    return found


LEFT_OUT = {"udev-always-use-vnr"}
"""It renames /dev/drbd/by-res/NAME to NAME/0, and guests of clusters rendered without it have the old path."""


@pytest.mark.parametrize(
    ("own", "path", "setting"),
    [
        ("sbd/sbd", "/etc/default/sbd", r"(?m)^([A-Z_]+)="),
        ("drbd/global_common.conf", "/etc/drbd.d/global_common.conf", r"(?m)^\s+([a-z-]+)[^{}\n]*;"),
    ],
)
def test_a_file_that_takes_the_place_of_the_distributions_has_all_its_settings(rendered, own, path, setting):
    if not os.path.exists(path):
        pytest.skip(f"not installed: {path}")
    (ours,) = files(rendered, own)
    theirs = set(re.findall(setting, Path(path).read_text()))
    assert theirs
    assert theirs - LEFT_OUT <= set(re.findall(setting, ours.read_text()))


def test_every_file_of_a_node_is_rendered_and_has_one_place(wanted, rendered):
    table = node_files.list_node_files(wanted)
    assert [file.source for file in table if not (rendered / file.source).is_file()] == []
    places = [(file.path, file.node) for file in table]
    assert len(places) == len(set(places))
    assert all(file.path.startswith("/etc/") for file in table)


def test_nftables_takes_the_table_also_a_second_time(rendered):
    need("nft", "unshare")
    need_root()
    (table,) = files(rendered, "nftables/kvmha.nft")
    script = 'nft -f "$1" && nft -f "$1" && nft list table inet kvmha'
    said = told("unshare", "--net", "sh", "-c", script, "sh", str(table)).out
    assert "tcp dport @tcp_ports counter" in said


BEHIND_THE_TABLE = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1, 10.0.1.1, "fd00::1"], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.0.0.2, 10.0.1.2, "fd00::2"], fencing: {agent: fence_ipmilan}}
replication: {version: "8.4", link: 1}
pools: [{name: fast, drbd: vg0/pool, ports: 7800-7899}]
hosts: {metrics_from: [10.0.0.64/28]}
"""


def knock(tmp_path, layout, knocks):
    """Return what the table of n1 does with each knock (knock.py)."""
    need("nft", "unshare", "ip", "sysctl")
    need_root()
    rendered = render.render(cluster_yaml.parse(BEHIND_THE_TABLE, "cluster.yaml"))
    for name in ("nftables/kvmha.nft", "sysctl/60-kvmha.conf"):
        (tmp_path / Path(name).name).write_text(rendered[name])
    script = str(Path(__file__).with_name("knock.py"))
    said = told("unshare", "--net", "--mount", sys.executable, script, str(tmp_path), layout, *knocks).out
    return dict(zip(knocks, said.split()))


def test_the_table_keeps_others_out_and_lets_nodes_in(tmp_path):
    expected = {
        "guest,10.0.0.2,10.0.0.1,2224": "heard",
        "guest,10.0.0.9,10.0.0.1,2224": "silence",
        "guest,10.0.0.9,10.0.0.1,5405": "silence",
        "guest,10.0.0.9,10.0.0.1,22": "heard",
        "guest,10.0.0.2,10.0.0.1,9664": "heard",
        "guest,10.0.0.9,10.0.0.1,9664": "silence",
        "guest,10.0.0.70,10.0.0.1,9664": "heard",
        "guest,10.0.0.70,10.0.0.1,2224": "silence",
        # Whoever is no node answers all the same where a node calls: a fence device, or a storage.
        "call": "heard",
    }
    assert knock(tmp_path, "cable", expected) == expected


@pytest.mark.parametrize("layout", ["cable", "bridge", "stacked", "mesh"])
def test_a_node_s_address_counts_only_on_its_interface(tmp_path, layout):
    expected = {
        "wire,10.0.1.2,10.0.1.1,7800": "heard",
        "wire,fd00::2,fd00::1,16514": "heard",
        "guest,10.0.1.2,10.0.1.1,7800": "silence",
        "guest,10.0.0.2,10.0.1.1,7800": "silence",
        "guest,fd00::2,fd00::1,16514": "silence",
        "nat,10.0.0.2,10.0.0.1,2224": "silence",
        "nat,10.0.0.2,192.168.122.1,16514": "silence",
    }
    assert knock(tmp_path, layout, expected) == expected


def test_no_route_cuts_a_node_off(tmp_path):
    knocks = ("wire,10.0.1.2,10.0.1.1,7800", "wire,fd00::2,fd00::1,16514", "nat,10.0.1.2,10.0.1.1,5406")
    assert knock(tmp_path, "asymmetric", knocks) == dict.fromkeys(knocks, "heard")


def test_logrotate_takes_the_rules(rendered, tmp_path):
    need("logrotate", "unshare")
    need_root()
    (rules,) = files(rendered, "logrotate/kvmha")
    # The owner of Pacemaker's logs comes with Pacemaker, which need not be here: logrotate sees databases of users that
    # have the node's.
    for database, line in (("passwd", "hacluster:x:990:990::/:/bin/false\n"), ("group", "haclient:x:990:\n")):
        (tmp_path / database).write_text(Path(f"/etc/{database}").read_text() + line)
    script = (
        'mount --bind "$1/passwd" /etc/passwd && mount --bind "$1/group" /etc/group'
        ' && exec logrotate --debug --state /dev/null "$2"'
    )
    said = told("unshare", "--mount", "sh", "-c", script, "sh", str(tmp_path), str(rules)).err
    assert "error:" not in said
    assert "rotating pattern: /var/log/pacemaker/pacemaker.log" in said


def test_drbdadm_takes_the_resources(wanted, rendered, tmp_path):
    need("drbdadm", "unshare", "hostname", "ip")
    need_root()
    files(rendered, "drbd/*.res")
    (tmp_path / "drbd.conf").write_text(f'include "{rendered}/drbd/*.conf";\ninclude "{rendered}/drbd/*.res";\n')
    # drbdadm looks for its own host's side by name and address, so that it runs as each of them in turn. Which grammar
    # holds it learns from the kernel's module, which need not be here.
    script = 'hostname "$1" && ip link set lo up && ip address add "$2" dev lo && exec drbdadm --config-file "$3" dump'
    env = {"DRBD_DRIVER_VERSION_OVERRIDE": {"8.4": "8.4.11", "9": "9.1.0"}[wanted.replication.version]}
    addresses = {node.name: node.addresses[wanted.replication.link] for node in wanted.nodes}
    for disk in wanted.drbd:
        for node in disk.nodes or [node.name for node in wanted.nodes]:
            argv = ("sh", "-c", script, "sh", node, addresses[node], f"{tmp_path}/drbd.conf")
            said = told("unshare", "--uts", "--net", *argv, env=env).out
            assert re.search(rf"device\s+(/dev/drbd{disk.minor} )?minor {disk.minor};", said), said
            assert re.search(r"fencing\s+resource-and-stonith;", said), said
            assert not re.search(r"allow-two-primaries\s+yes;", said), said


def test_chrony_takes_the_servers(rendered, tmp_path):
    need("chronyd")
    for conf in files(rendered, "chrony/*.conf"):
        told("chronyd", "-p", "-f", str(conf))


def test_booth_takes_the_tickets(wanted, rendered):
    need("booth")
    (conf,) = files(rendered, "booth/booth.conf")
    # Nobody answers here; the configuration is read before that, and a mistake in it is the first that is said.
    done = HOST.run("booth", "list", "-c", str(conf), timeout=60, ok=None)
    assert not re.search(r"unknown|invalid|syntax|cannot parse|not a valid", done.out + done.err, re.IGNORECASE), (
        done.err
    )
    text = conf.read_text()
    broken = conf.with_name("broken.conf")
    broken.write_text(text.replace("expire = 300", "expire = soon"))
    worse = HOST.run("booth", "list", "-c", str(broken), timeout=60, ok=None)
    broken.unlink()
    assert re.search(r"expire|invalid|Expected", worse.out + worse.err), worse.out + worse.err


def test_systemd_takes_the_units(rendered, tmp_path):
    need("systemd-analyze", "nft")
    (unit,) = files(rendered, "nftables/*.service")
    shutil.copy(unit, tmp_path)
    told("systemd-analyze", "verify", "--man=no", "--recursive-errors=no", f"{tmp_path}/{unit.name}")


def test_sysctl_knows_every_setting(rendered):
    (conf,) = files(rendered, "sysctl/60-kvmha.conf")
    for line in conf.read_text().splitlines():
        if line and not line.startswith("#"):
            name, value = map(str.strip, line.split("="))
            path = Path("/proc/sys", name.replace(".", "/"))
            if not path.exists() and name.startswith("vm.nr_hugepages"):
                continue
            assert path.exists(), name
            assert value.isdigit(), line


def test_the_certificates_are_good_for_both_roles_and_all_names(wanted, rendered, tmp_path):
    need("openssl")
    (script,) = files(rendered, "libvirt/certificates.sh")
    folder = tmp_path / "certificates"
    told("sh", str(script), str(folder))
    for node in wanted.nodes:
        place = folder / node.name / "etc/pki"
        for purpose, name in (("sslserver", "servercert.pem"), ("sslclient", "clientcert.pem")):
            for how in (("-verify_hostname", node.name), ("-verify_ip", node.addresses[0])):
                argv = ("openssl", "verify", "-CAfile", f"{place}/CA/cacert.pem", "-purpose", purpose, *how)
                told(*argv, f"{place}/libvirt/{name}")
        # libvirtd 9.0 ends at once with "usage does not permit key encipherment".
        text = told("openssl", "x509", "-noout", "-ext", "keyUsage", "-in", f"{place}/libvirt/servercert.pem").out
        assert "Digital Signature, Key Encipherment" in text
        assert (place / "libvirt/private/serverkey.pem").stat().st_mode & 0o077 == 0
    before = (folder / wanted.nodes[0].name / "etc/pki/libvirt/servercert.pem").read_bytes()
    assert "has its certificate" in told("sh", str(script), str(folder)).out
    assert (folder / wanted.nodes[0].name / "etc/pki/libvirt/servercert.pem").read_bytes() == before


SMALL = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.0.0.2], fencing: {agent: fence_ipmilan}}
guests:
  - {name: web1, config: /x.xml}
"""

CALLED = """#!/bin/sh
echo "${0##*/} $*" >>"$CALLS"
"""

DRBD_IS_DOWN = 'case "$*" in "role db1") exit 10 ;; esac\n'


def test_node_sh_puts_the_files_in_place_once(wanted, rendered, tmp_path):
    need("unshare", "mount", "hostname")
    need_root()
    programs = tmp_path / "bin"
    programs.mkdir()
    for name in ("systemctl", "sysctl", "nft", "drbdadm", "modprobe", "modinfo"):
        (programs / name).write_text(CALLED + (DRBD_IS_DOWN if name == "drbdadm" else ""))
        (programs / name).chmod(0o755)
    etc = tmp_path / "etc"
    (etc / "default").mkdir(parents=True)
    (etc / "chrony").mkdir()
    (etc / "chrony/chrony.conf").write_text("confdir /etc/chrony/conf.d\n")
    (etc / "hosts").write_text("127.0.0.1 localhost\n")
    (etc / "passwd").write_text("root:x:0:0::/root:/bin/sh\n")
    (etc / "group").write_text("haclient:x:113:\n")
    (etc / "sysctl.d").mkdir()
    (etc / "sysctl.d/60-kvmha.conf").write_text("mine\n")
    script = 'hostname "$1" && mount --bind "$2" /etc && mount -t tmpfs x /var/log && mount -t tmpfs x /sys'
    script += ' && PATH="$3" sh "$4" && echo -- && PATH="$3" sh "$4"'
    path = f"{programs}:/usr/sbin:/usr/bin:/sbin:/bin"
    env = {"CALLS": f"{tmp_path}/calls"}
    name = wanted.nodes[0].name
    argv = ("sh", "-c", script, "sh", name, str(etc), path, f"{rendered}/node.sh")
    first, second = told("unshare", "--mount", "--uts", *argv, env=env).out.split("--\n")
    assert second == ""
    assert "write /etc/sysctl.d/60-kvmha.conf" in first
    assert (etc / "sysctl.d/60-kvmha.conf.before-kvmha").read_text() == "mine\n"
    for file in node_files.list_node_files(wanted):
        if not file.condition or file.node == name or file.path.startswith("/etc/default"):
            placed = etc / file.path.removeprefix("/etc/")
            assert placed.read_bytes() == (rendered / file.source).read_bytes()
            assert placed.stat().st_mode & 0o777 == file.mode
    assert not (etc / "sysconfig").exists()
    hosts = (etc / "hosts").read_text()
    assert all(f"{node.addresses[0]} {node.name}\n" in hosts for node in wanted.nodes)
    calls = (tmp_path / "calls").read_text()
    assert "sysctl --quiet --load=/etc/sysctl.d/60-kvmha.conf" in calls
    # Only the cluster brings a resource up.
    adjusted = {disk.name for disk in wanted.drbd if f"drbdadm adjust {disk.name}" in calls}
    assert adjusted == {disk.name for disk in wanted.drbd} - {"db1"}

    # A node that has moved is told of, because /etc/hosts is not this script's alone.
    moved = wanted.nodes[1]
    line = f"{moved.addresses[0]} {moved.name}\n"
    (etc / "hosts").write_text(hosts.replace(line, f"192.0.2.1 x {moved.name} # old\n"))
    said = told("unshare", "--mount", "--uts", *argv, env=env)
    assert (said.out, said.err.count(f"{moved.name} as 192.0.2.1, and cluster.yaml as")) == ("--\n", 2)


SYSTEMCTL = """#!/bin/sh
echo "systemctl $*" >>"$CALLS"
case "$*" in
    "cat $HAS"* | "cat $ALSO"*) ;;
    is-active*-t[cl][ps].socket | cat*) exit 3 ;;
    is-active*libvirtd* | is-enabled*libvirtd*) [ "$HAS" = libvirtd ] ;;
    is-active*virtqemud*) exit 3 ;;
    is-enabled*virtqemud*) [ "$HAS" = virtproxyd ] ;;
esac
"""


def set_libvirt_up(rendered, etc, tmp_path, *, has="libvirtd", also="nothing") -> tuple[Completed, list[str]]:
    """Run libvirt/setup.sh over this /etc, and return what it calls systemctl with.

    ``has`` is the daemon in use, of which the modular one is enabled and not started; ``also`` one that is installed.
    """
    need("unshare", "mount")
    need_root()
    programs = tmp_path / "bin"
    programs.mkdir(exist_ok=True)
    for name, text in (("systemctl", SYSTEMCTL), ("virsh", CALLED)):
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    calls = tmp_path / "calls"
    calls.write_text("")
    script = 'mount --bind "$1" /etc && PATH="$2" exec sh "$3"'
    path = f"{programs}:/usr/sbin:/usr/bin:/sbin:/bin"
    argv = ("unshare", "--mount", "sh", "-c", script, "sh", str(etc), path, f"{rendered}/libvirt/setup.sh")
    done = HOST.run(*argv, timeout=60, ok=None, env={"CALLS": str(calls), "HAS": has, "ALSO": also})
    return done, calls.read_text().splitlines()


def test_setting_libvirt_up_stops_no_guest(rendered, tmp_path):
    """libvirt-guests.service(8) shuts down or suspends all guests when it is stopped, and not only with the node."""
    _, calls = set_libvirt_up(rendered, tmp_path, tmp_path)
    assert "systemctl disable libvirt-guests" in calls
    assert not [call for call in calls if "libvirt-guests" in call and ("--now" in call or " stop " in call)]


def test_libvirt_is_left_alone_until_it_has_its_certificates(wanted, rendered, tmp_path):
    """libvirtd ends at its start where it is to speak TLS and has no certificate, and with it all that needs it."""
    (script,) = files(rendered, "libvirt/certificates.sh")
    etc = tmp_path / "etc"
    etc.mkdir()
    (etc / "group").write_text("root:x:0:\nlibvirt-qemu:x:64055:\n")
    done, calls = set_libvirt_up(rendered, etc, tmp_path)
    assert (done.rc, "/etc/pki/CA/cacert.pem is missing" in done.err) == (1, True)
    assert not [call for call in calls if " stop " in call or " enable " in call]

    made = tmp_path / "certificates"
    told("sh", str(script), str(made))
    shutil.copytree(made / wanted.nodes[0].name / "etc", etc, dirs_exist_ok=True)
    done, calls = set_libvirt_up(rendered, etc, tmp_path)
    assert done.rc == 0, done.err
    assert [call for call in calls if " enable " in call]
    # QEMU does not run as root.
    assert {key.stat().st_gid for key in (etc / "pki/qemu").glob("*-key.pem")} == {64055}


@pytest.mark.parametrize("daemon", ["libvirtd", "virtproxyd"])
def test_the_daemon_that_other_nodes_call_by_tcp_asks_for_no_login_until_that_is_over(daemon, tmp_path):
    def set_up(transport: str) -> tuple[Completed, list[str]]:
        text = SMALL + f"migration: {{transport: {transport}}}\n"
        output_folder.write(
            HOST, f"{tmp_path}/{transport}", render.render(cluster_yaml.parse(text, "")), render.file_mode
        )
        return set_libvirt_up(tmp_path / transport, etc, tmp_path, has=daemon)

    etc = tmp_path / "etc"
    conf = etc / f"libvirt/{daemon}.conf"
    conf.parent.mkdir(parents=True)
    conf.write_text('#auth_tcp = "sasl"')
    done, calls = set_up("tcp")
    assert (done.rc, "commands this libvirt, without a login" in done.out) == (0, True), done.err
    assert conf.read_text().splitlines() == ['#auth_tcp = "sasl"', 'auth_tcp = "none" # kvmha']
    assert f"systemctl start {daemon}.service" in calls
    assert "login" not in set_up("tcp")[0].out
    done, calls = set_up("ssh")
    assert (done.rc, "auth_tcp = " in conf.read_text().partition("\n")[2]) == (0, False), done.err
    assert f"systemctl disable --now {daemon}-tcp.socket" in calls

    conf.write_text('auth_tcp = "sasl"\n')
    assert "stays" in set_up("tcp")[0].err
    assert conf.read_text() == 'auth_tcp = "sasl"\n'


@pytest.mark.parametrize(
    ("has", "also"), [("virtproxyd", "libvirtd"), ("virtproxyd", "nothing"), ("nothing", "nothing")]
)
def test_a_fresh_host_gets_the_listener_of_its_own_libvirt_or_the_script_fails(has, also, tmp_path):
    text = SMALL + "migration: {transport: tcp}\n"
    output_folder.write(HOST, f"{tmp_path}/out", render.render(cluster_yaml.parse(text, "")), render.file_mode)
    (tmp_path / "etc/libvirt").mkdir(parents=True)
    done, calls = set_libvirt_up(tmp_path / "out", tmp_path / "etc", tmp_path, has=has, also=also)
    assert not [call for call in calls if "libvirtd" in call and (" start " in call or " enable " in call)]
    if has == "nothing":
        assert (done.rc, "libvirtd-tcp.socket is missing" in done.err) == (1, True)
    else:
        assert done.rc == 0, done.err
        assert {"systemctl start virtqemud.socket", "systemctl enable --now virtproxyd-tcp.socket"} <= {*calls}


def run_node_sh(tmp_path, more, files, programs, host_name="n1", instead=None):
    """Run the node.sh of a description with more lines on a host with these files below /etc and these programs.

    ``instead`` is another script for that host.
    """
    need("unshare", "mount", "hostname")
    need_root()
    text = SMALL + more
    shutil.rmtree(tmp_path / "out", ignore_errors=True)
    output_folder.write(HOST, f"{tmp_path}/out", render.render(cluster_yaml.parse(text, "")), render.file_mode)
    if instead:
        (tmp_path / "out/node.sh").write_text(instead)
    scripts = {name: CALLED + programs.get(name, "") for name in ("systemctl", "sysctl", "nft", "drbdadm", "modinfo")}
    for folder, contents in (("etc", {"hosts": "", **files}), ("bin", scripts), ("log", {})):
        (tmp_path / folder).mkdir(exist_ok=True)
        for name, content in contents.items():
            (tmp_path / folder / name).write_text(content)
            (tmp_path / folder / name).chmod(0o755)
    script = (
        'hostname "$2" && mount --bind "$1/etc" /etc && mount --bind "$1/log" /var/log && mount -t tmpfs x /sys'
        ' && PATH="$1/bin:$PATH" exec sh "$1/out/node.sh"'
    )
    argv = ("unshare", "--mount", "--uts", "sh", "-c", script, "sh", str(tmp_path), host_name)
    return HOST.run(*argv, timeout=60, ok=None, env={"CALLS": f"{tmp_path}/calls"})


@pytest.mark.parametrize("host_name", ["n1", "n2.example.org"])
def test_diff_names_the_files_that_node_sh_writes(tmp_path, host_name):
    more = "sbd: {devices: [/dev/vdc]}\npower: {ups: rack@n1}\n"
    more += "drbd: [{name: r0, minor: 0, disk: /dev/vg0/r0, port: 7788}]\n"
    description = cluster_yaml.parse(SMALL + more, "")
    for folder in ("default", "nut"):
        (tmp_path / "etc" / folder).mkdir(parents=True)

    def run(instead=None):
        path = tmp_path / "etc/hosts"
        hosts = path.read_text() if path.exists() else "127.0.0.1 localhost # n1 n2\n"
        done = run_node_sh(tmp_path, more, {"hosts": hosts}, {}, host_name, instead)
        assert done.rc == 0, done.err
        return done.out

    def list_differing():
        answer = run(host_files.make_script(description))
        verdicts = host_files.judge_files(description, render.render(description), answer)
        return {path for path, is_same in verdicts if not is_same}

    named = list_differing()
    assert named == set(re.findall(r"/etc/[^\s:]+", run()))
    assert named > {"/etc/hosts", "/etc/default/sbd", "/etc/drbd.d/r0.res", "/etc/nut/upsmon.conf"}
    assert list_differing() == set()
    # As earlier releases wrote it, without the node's name.
    shutil.copy(tmp_path / "out/sbd/sbd", tmp_path / "etc/default/sbd")
    assert list_differing() == (set() if host_name == "n1" else {"/etc/default/sbd"})


def test_node_sh_makes_the_chrony_of_rhel_read_its_file_and_corosync_find_its_log(tmp_path):
    servers = "hosts: {time_servers: [ntp.example.org]}\n"
    done = run_node_sh(tmp_path, servers, {}, {})
    assert (done.rc, "chrony is not installed" in done.err) == (1, True)
    assert run_node_sh(tmp_path, servers, {"chrony.conf": "rtcsync"}, {}).rc == 0
    assert run_node_sh(tmp_path, servers, {}, {}).rc == 0
    assert (tmp_path / "etc/chrony.conf").read_text() == "rtcsync\ninclude /etc/chrony/conf.d/kvmha.conf\n"
    assert (tmp_path / "calls").read_text().count("systemctl try-restart chronyd") == 1
    assert (tmp_path / "log/corosync").is_dir()


@pytest.mark.parametrize(("host_name", "options"), [("n1", ""), ("n1.example.org", "-n n1")])
def test_node_sh_tells_sbd_the_name_of_the_node_if_the_host_has_another(tmp_path, host_name, options):
    (tmp_path / "etc/default").mkdir(parents=True)
    runs = [run_node_sh(tmp_path, "sbd: {devices: [/dev/vdc]}\n", {}, {}, host_name) for _ in range(2)]
    settings = sbd.parse_settings((tmp_path / "etc/default/sbd").read_text())
    assert (settings["SBD_OPTS"], sbd.node_name(settings, host_name)) == (options, "n1")
    assert [(done.rc, "sbd still has its old settings" in done.err) for done in runs] == [(0, True), (0, False)]


def test_node_sh_does_the_rest_after_a_command_that_failed_and_ends_with_1(tmp_path):
    done = run_node_sh(tmp_path, "", {}, {"nft": "exit 1"})
    assert (done.rc, "nft --file /etc/kvmha/kvmha.nft failed" in done.err) == (1, True)
    assert (tmp_path / "etc/systemd/logind.conf.d/kvmha.conf").exists()


def test_node_sh_refuses_another_version_of_drbd_than_the_kernel_has(tmp_path):
    disks = "drbd: [{name: r0, minor: 0, disk: /dev/vg/r0, port: 7788}]\n"
    done = run_node_sh(tmp_path, disks, {}, {"modinfo": "echo 8.4.11"})
    assert (done.rc, "replication.version 9, and the kernel has DRBD 8.4.11" in done.err) == (2, True)
    assert os.listdir(tmp_path / "etc") == ["hosts"]
    assert run_node_sh(tmp_path, disks + "replication: {version: '8.4'}\n", {}, {"modinfo": "echo 8.4.11"}).rc == 0


@pytest.mark.parametrize("flavour", ["crmsh", "cib"])
def test_a_node_of_another_cluster_keeps_it(wanted, flavour, tmp_path):
    need("unshare", "mount", "hostname")
    need_root()
    output_folder.write(HOST, f"{tmp_path}/out", render.render(wanted, flavour), render.file_mode)
    conf = tmp_path / "etc/corosync/corosync.conf"
    conf.parent.mkdir(parents=True)
    conf.write_text("totem {\n    version: 2\n    cluster_name: debian\n}\n")
    (tmp_path / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
    script = 'hostname "$1" && mount --bind "$2" /etc && exec sh "$3"'
    name = {"crmsh": "crmsh.sh", "cib": "load.sh"}[flavour]
    argv = ("sh", "-c", script, "sh", wanted.nodes[0].name, f"{tmp_path}/etc", f"{tmp_path}/out/{name}")
    done = HOST.run("unshare", "--mount", "--uts", *argv, timeout=60, ok=None)
    assert (done.rc, f"{wanted.nodes[0].name} is in the cluster debian" in done.err) == (2, True), done.err
    assert sorted(path.name for path in conf.parent.iterdir()) == ["corosync.conf"]
    assert "debian" in conf.read_text()
