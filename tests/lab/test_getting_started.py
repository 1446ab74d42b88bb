"""The pages for a new cluster and for its maintenance, typed into bare containers as they stand.

Containers have neither DRBD nor the device mapper, so they get the variant with a shared device.
test_getting_started_pair.py types the main way.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess

import pytest

from kvmha.host import Host
from kvmha.lab.guest import CONFIG_FOLDER, parse_answer
from kvmha.lab.kvmha_package import with_agents
from kvmha.lab.plan import make_plan
from tests.lab import mail_server, new_hosts, package_archive, typed_page
from tests.lab.fresh_cluster import newest
from tests.lab.new_hosts import open_log, type_in
from tests.lab.shared_folder import gluster_folder, share
from tests.lab.story_lab import StoryLab

DISK = "/dev/san1"

NOTIFY = f"notify:\n  mail: [ops@example.org]\n  smtp:\n    host: {{}}\n    port: {mail_server.PORT}\n    tls: off\n"

WELL_WITHIN_S = 180.0
"""Seconds for the timers to note that a node is back."""

CONF = "/etc/corosync/corosync.conf"
PLACEHOLDER = "/root/corosync.conf.debian"

# Takes all that setup and node have given a host, and starts the cluster of Debian's package again.
INSTALL_AGAIN = f"""\
set -e
systemctl stop pacemaker
systemctl stop corosync libvirtd
systemctl --quiet disable --now libvirtd-tls.socket kvmha-survivor.timer
rm -rf /etc/corosync/authkey /etc/pacemaker/authkey /var/lib/pacemaker/cib/* /var/lib/corosync/ringid_* /etc/pki
rm -f /etc/kvmha/*.nft /etc/kvmha/*.key /var/lib/pcsd/known-hosts /var/lib/pcsd/pcs_users.conf
cp {PLACEHOLDER} {CONF}
systemctl start libvirtd corosync pacemaker
"""

# Ends itself before the first step that no earlier run has reached, as an unlucky SIGKILL would.
MORTAL = """\
import os, re, sys
from kvmha.cli.main import main
from kvmha.cli.output import ChangeReport

def step(_report, line):
    print(line, flush=True)
    with open("/root/steps", "a+") as file:
        file.seek(0)
        if re.match(r"[a-z]+[ ,.]", line) and f"{line}\\n" not in file:
            print(line, file=file, flush=True)
            os._exit(137)

ChangeReport.step = step
sys.exit(main(sys.argv[1:]))
"""

# Keeps one connection to a guest's service, and passes its answers on, one for each line.
CLIENT = """\
import socket, sys
client = socket.create_connection((sys.argv[1], 7000), 60)
answers = client.makefile()
answers.readline()
for line in sys.stdin:
    client.sendall(line.encode())
    print(answers.readline().strip(), flush=True)
"""

pytestmark = [
    pytest.mark.timeout(3000),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/features/apply/", "kvmha/actions/pools/"),
]


@pytest.fixture(scope="module")
def bare(request, tmp_path_factory):
    """What the page asks for: hosts with a shared disk, the package, and an image."""
    host = Host()
    adds_node = any(item.name == test_a_node_is_added_and_removed.__name__ for item in request.session.items)
    lab = StoryLab(host, make_plan(f"started-{os.getpid()}", nodes=3 if adds_node else 2))
    device = ""
    try:
        with new_hosts.brought_up(request, lab):
            san = f"{lab.plan.folder}/san.raw"
            host.run("truncate", "--size=64M", san, timeout=10)
            device = host.run("losetup", "--find", "--show", san, timeout=10).out.strip()
            packages = with_agents(newest(request.config.rootpath))
            for node in lab.plan.nodes:
                lab.run(node.name, "mknod", DISK, "b", "7", device.removeprefix("/dev/loop"), timeout=10)
                host.run("cp", *packages, f"/proc/{lab.leader(node.name)}/root/root/", timeout=10)
            with package_archive.as_installed(lab, tmp_path_factory.mktemp("archive"), *packages):
                yield lab
    finally:
        if device:
            host.run("losetup", "--detach", device, timeout=10)


@pytest.fixture
def log(request):
    """What a test types, and what that prints."""
    with open_log(request.config, request.node.name) as file:
        yield file


def read_section(checkout, page, *titles):
    text = typed_page.without_kvm((checkout / f"docs/{page}.md").read_text())
    return "\n".join(typed_page.section(text, title) for title in titles)


def read_description(checkout):
    """Return the page's cluster.yaml without the lines that the variant leaves out."""
    text = typed_page.files((checkout / "docs/getting-started.md").read_text())["cluster.yaml"]
    return re.sub(r"(?m)^(replication|pools):.*\n( .*\n)*", "", text)


@pytest.fixture(scope="module")
def installed(bare, checkout, request):
    """The nodes with the package, root's keys and the page's files, and what was wrong with these steps."""
    for name, content in typed_page.files((checkout / "docs/getting-started.md").read_text()).items():
        bare.write_file("n1", f"/root/{name}", content)
    with open_log(request.config, "getting-started-install") as file:
        wrong = type_in(bare, read_section(checkout, "getting-started", "1. Install", "Root's ssh"), file)
    for node in ("n1", "n2"):
        bare.run(node, "cp", CONF, PLACEHOLDER, timeout=30)
    return wrong


@pytest.fixture(scope="module")
def started(bare, installed, checkout, request):
    """The nodes after the page's steps for a cluster, and what was wrong with these steps."""
    bare.write_file("n1", "/root/cluster.yaml", read_description(checkout))
    with open_log(request.config, "getting-started") as file:
        return installed + type_in(bare, read_section(checkout, "getting-started", "4. Set up the cluster"), file)


def run(lab, node, script, ok=(0,)):
    """Return all that a line of the shell prints."""
    return lab.run(node, "sh", "-c", f"cd /root && {{ {script}\n}} 2>&1", timeout=900, ok=ok).out


def list_online(lab):
    """Return the nodes that n1 sees."""
    return sorted(re.findall(r"n\d", run(lab, "n1", "crm_node --partition")))


def list_guests(lab):
    """Return the processes of the guests, by node."""
    return {node: run(lab, node, "cat /run/libvirt/qemu/web*.pid 2>/dev/null", ok=(0, 1)) for node in ("n1", "n2")}


def kill_at_each_step(lab, log, *words):
    """Run kvmha on n1 again and again, killed one step later each time, up to the last; return the steps."""
    lab.write_file("n1", "/root/mortal.py", MORTAL)
    lab.write_file("n1", "/root/steps", "")
    output = ""
    while "test fencing" not in output:
        output = run(lab, "n1", f"python3 mortal.py {' '.join(words)}; echo exit $?")
        log.write(f"{output}\n")
        log.flush()
        assert output.endswith("exit 137\n")
    return run(lab, "n1", "cat steps").splitlines()


@pytest.mark.slow(guards=("setup-refuses-hosts",))
@pytest.mark.usefixtures("installed")
def test_hosts_without_the_pools_device_are_refused_and_stay_as_they_are(bare):
    output = run(bare, "n1", "kvmha cluster setup cluster.yaml", ok=(2,))
    assert re.findall(r"(n\d): pool fast: .* is no block device", output) == ["n1", "n2"]
    for node in ("n1", "n2"):
        run(bare, node, f"cmp {CONF} {PLACEHOLDER} && systemctl is-active corosync && test ! -e /etc/pki/libvirt")


@pytest.mark.slow(rare="the page's variant with a shared device; the pair with DRBD types its main way")
def test_getting_started_leads_from_bare_hosts_to_a_fenced_cluster(bare, started):
    assert started == []
    assert list_online(bare) == ["n1", "n2"]
    assert run(bare, "n2", "pcs status pcsd | sort").split() == ["n1:", "Online", "n2:", "Online"]
    run(bare, "n2", "systemctl is-active kvmha-survivor.timer")


@pytest.mark.slow(rare="the page's variant with a shared device; the pair with DRBD types its main way")
@pytest.mark.usefixtures("started")
def test_getting_started_leads_to_a_guest_that_survives_a_power_cut_and_ends_at_well(bare, checkout, log, tmp_path):
    for title in ("With a shared device", "6. Cut the power"):
        assert type_in(bare, read_section(checkout, "getting-started", title), log) == []
    make_disk_again(bare, "n1", "n2")
    log.write(run(bare, "n1", "kvmha migrate web1 n1"))
    log.write(run(bare, "n1", "kvmha drill run power-cut --node n2 --destructive --confirm n2"))
    make_disk_again(bare, "n2", "n1")
    assert "alerts have no recipient" in run(bare, "n1", "kvmha status", ok=(1,))
    bare.write_file("n1", "/root/notified.yaml", read_description(checkout) + NOTIFY.format(bare.plan.watch_address))
    with mail_server.serve(bare, tmp_path) as (inbox, _recipients):
        log.write(run(bare, "n1", "kvmha cluster setup notified.yaml"))
        assert sorted(mail["Subject"] for mail in inbox.read()) == ["[kvmha] test from n1", "[kvmha] test from n2"]
    assert run(bare, "n2", "stat --format=%G:%a /etc/kvmha/notify.json") == "haclient:640\n"
    for node in ("n1", "n2"):
        run(bare, node, "rm /etc/kvmha/notify.json")
    for _ in bare.host.poll(WELL_WITHIN_S, 10.0):
        status = run(bare, "n1", "kvmha status", ok=(0, 1))
        if status.startswith("demo  well"):
            break
    log.write(status)
    assert status.startswith("demo  well"), status


def make_disk_again(lab, node, other):
    """The machine has no udev that would do it at a boot."""
    number = run(lab, other, f"stat --format=%Lr {DISK}").strip()
    run(lab, node, f"test -e {DISK} || mknod {DISK} b 7 {number}")


@pytest.mark.slow
@pytest.mark.usefixtures("started")
def test_a_changed_description_reaches_the_hosts_and_restarts_nothing(bare, checkout, log):
    guests = list_guests(bare)
    changed = "hosts: {panic: 20}\ntiming: {token: 2500}\n"
    bare.write_file("n1", "/root/changed.yaml", read_description(checkout) + changed)
    panic = "grep 'kernel.panic = ' /etc/sysctl.d/60-kvmha.conf"
    tried = run(bare, "n1", "kvmha cluster setup changed.yaml --dry-run")
    assert "n2: /etc/sysctl.d/60-kvmha.conf differs\n" in tried
    assert run(bare, "n2", panic) == "kernel.panic = 10\n"
    log.write(tried + run(bare, "n1", "kvmha cluster setup changed.yaml"))
    assert run(bare, "n2", panic) == "kernel.panic = 20\n"
    assert "= 2500" in run(bare, "n2", "corosync-cmapctl -g runtime.config.totem.token")
    again = run(bare, "n1", "kvmha cluster setup cluster.yaml --json 2>/dev/null")
    assert (json.loads(again)["applied"], json.loads(again)["is_fencing_proven"]) == (["corosync.conf"], True)
    assert list_guests(bare) == guests


@pytest.mark.slow
@pytest.mark.usefixtures("started")
def test_a_host_that_was_replaced_gets_its_place_again(bare, checkout, log):
    replace = "kvmha node replace n2 cluster.yaml"
    assert "n2: has the cluster's configuration" in run(bare, "n1", replace, ok=(2,))
    bare.write_file("n1", "/etc/kvmha/backup.key", "secret\n", mode=0o600)
    run(bare, "n2", f"{INSTALL_AGAIN}rm -r /root/.ssh")
    guests = list_guests(bare)
    assert type_in(bare, read_section(checkout, "maintenance", "Replace a broken host"), log) == []
    assert (list_online(bare), list_guests(bare)) == (["n1", "n2"], guests)
    assert run(bare, "n2", "stat --format=%a /etc/kvmha/backup.key && cat /etc/kvmha/backup.key") == "600\nsecret\n"
    run(bare, "n2", "systemctl is-active kvmha-survivor.timer && virsh --connect qemu+tls://n1/system list")


@pytest.mark.slow
@pytest.mark.usefixtures("started")
def test_a_replacement_continues_after_each_step_also_without_the_key_of_the_authority(bare, log):
    run(bare, "n2", INSTALL_AGAIN)
    guests = list_guests(bare)
    assert "kvmha node replace n2 cluster.yaml" in run(bare, "n1", "kvmha cluster setup cluster.yaml", ok=(2,))
    refusal = run(bare, "n1", "rm -r certificates; kvmha node replace n2 cluster.yaml", ok=(2,))
    assert "n2: no certificate, and /root/certificates/ca-key.pem is missing" in refusal
    words = ("node", "replace", "n2", "cluster.yaml", "--replace-certificates")
    assert "would start the cluster on n2" in run(bare, "n1", f"kvmha {' '.join(words)} --dry-run")
    run(bare, "n2", f"cmp {CONF} {PLACEHOLDER}")
    assert len(kill_at_each_step(bare, log, *words)) >= 8
    log.write(run(bare, "n1", f"kvmha {' '.join(words)}"))
    assert (list_online(bare), list_guests(bare)) == (["n1", "n2"], guests)
    run(bare, "n2", "test ! -e /var/lib/kvmha/joining && virsh --connect qemu+tls://n1/system list")


@contextlib.contextmanager
def connected(lab, guest):
    """Give a function that asks a guest for the id of its boot, always over the same connection."""
    network = ("nsenter", f"--net=/run/netns/{lab.plan.netns}")
    argv = (*network, "/usr/bin/python3", "-IS", "-c", CLIENT, guest.address)
    assert any(lab.host.run(*argv, given="", timeout=90, ok=None).rc == 0 for _ in lab.host.poll(120, 1.0))
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

        def ask_boot():
            print(file=client.stdin, flush=True)
            return parse_answer(client.stdout.readline()).boot

        yield ask_boot


def add_third_node(lab, checkout, log, description):
    second = description[description.index("  - name: n2") : description.index("pools:")]
    third = second.replace("n2", "n3").replace(".12", ".13")
    lab.write_file("n1", "/root/cluster.yaml", description.replace("pools:", f"{third}pools:"))
    assert type_in(lab, read_section(checkout, "getting-started", "1. Install"), log, every=("n3",)) == []
    run(lab, "n3", f"cp {CONF} {PLACEHOLDER}")
    logins, title, rest = read_section(checkout, "maintenance", "Add a node").partition("\n2. ")
    assert type_in(lab, logins, log) == []
    guests = list_guests(lab)
    assert "kvmha node add n3 cluster.yaml" in run(lab, "n1", "kvmha node replace n3 cluster.yaml", ok=(2,))
    assert len(kill_at_each_step(lab, log, "node", "add", "n3", "cluster.yaml")) >= 9
    assert type_in(lab, title + rest, log) == []
    run(lab, "n1", "kvmha cluster diff cluster.yaml")
    assert (list_online(lab), list_guests(lab)) == (["n1", "n2", "n3"], guests)
    for node in ("n1", "n2", "n3"):
        assert "Expected votes: 3 Highest expected: 3 Total votes: 3 Quorum: 2 Flags: Quorate" in read_votes(lab, node)
    run(lab, "n3", "virsh --connect qemu+tls://n2/system list")


def remove_third_node(lab, checkout, log, description):
    lab.write_file("n1", "/root/cluster.yaml", description)
    log.write(run(lab, "n1", "kvmha node remove n3 cluster.yaml --dry-run"))
    assert type_in(lab, read_section(checkout, "maintenance", "Remove a node"), log) == []
    differences = run(lab, "n1", "kvmha cluster diff cluster.yaml").splitlines()
    assert [line for line in differences if not line.startswith("guests that are not in the description")] == []
    for node in ("n1", "n2"):
        pair = "Expected votes: 2 Highest expected: 2 Total votes: 2 Quorum: 1 Flags: 2Node Quorate WaitForAll"
        assert pair in read_votes(lab, node)
        assert "n3" not in run(lab, node, "crm_mon --one-shot --inactive")
        run(lab, node, "systemctl is-active kvmha-survivor.timer")
    run(lab, "n3", "! systemctl is-enabled corosync pacemaker && ! systemctl is-active corosync && virsh list")
    assert not run(
        lab,
        "n3",
        "find /etc/corosync /etc/pacemaker /etc/pki /var/lib/pacemaker/cib -type f -name '*key*' -o -name 'cib.*'",
    )
    # The firewall of the others drops its packets.
    run(lab, "n3", "! timeout 10 virsh --connect qemu+tls://n2/system list")


def read_votes(lab, node):
    return " ".join(run(lab, node, "corosync-quorumtool -s").split())


@pytest.mark.slow
@pytest.mark.usefixtures("started")
def test_a_node_is_added_and_removed(bare, checkout, log, tmp_path):
    """Meanwhile the pool gets a new path, and a client keeps its connection to a guest that visits the node."""
    guest = bare.plan.guests[1]
    description = f"{read_description(checkout)}pools: [{{name: nas, folder: /srv/old}}]\n"
    bare.write_file("n1", "/root/cluster.yaml", description)
    fencings = run(bare, "n1", "stonith_admin --history '*'")
    with gluster_folder(tmp_path) as folder:
        for node in ("n1", "n2", "n3"):
            share(folder, bare.leader(node), "/srv/old")
            share(folder, bare.leader(node), "/srv/new")
        log.write(run(bare, "n1", "kvmha cluster apply cluster.yaml"))
        log.write(run(bare, "n1", f"kvmha guest add {CONFIG_FOLDER}/{guest.name}.xml --override"))
        with connected(bare, guest) as ask_boot:
            boot = ask_boot()
            log.write(run(bare, "n1", f"kvmha disk add {guest.name} 16M"))
            add_third_node(bare, checkout, log, description)
            applied = run(bare, "n1", "sed -i s,/srv/old,/srv/new, cluster.yaml && kvmha cluster apply cluster.yaml")
            assert f"keep its old path /srv/old on all nodes, for {guest.name} until the next start" in applied
            log.write(applied + run(bare, "n1", f"kvmha migrate {guest.name} n3"))
            assert ask_boot() == boot
            remove_third_node(bare, checkout, log, description.replace("/srv/old", "/srv/new"))
            assert ask_boot() == boot
        assert run(bare, "n1", "stonith_admin --history '*'") == fencings
        log.write(run(bare, "n1", f"kvmha guest restart {guest.name}"))
        assert "/srv/old is no longer needed" in run(bare, "n1", "kvmha cluster apply cluster.yaml")
        log.write(run(bare, "n1", f"kvmha guest stop {guest.name}"))


@pytest.mark.slow
@pytest.mark.usefixtures("started")
def test_the_whole_configuration_is_restored(bare, checkout, log):
    nodes = list_online(bare)
    run(bare, "n1", "pcs config backup demo")
    assert type_in(bare, read_section(checkout, "maintenance", "Back up the cluster's own files"), log) == []
    assert list_online(bare) == nodes


@pytest.mark.slow
@pytest.mark.usefixtures("started")
def test_setup_leaves_a_cluster_in_use_alone_and_continues_after_each_step(bare, checkout, log):
    setup = "kvmha cluster setup cluster.yaml"
    run(bare, "n1", "pcs cluster stop --all")
    assert "the cluster is stopped on n1" in run(bare, "n1", setup, ok=(2,))
    bare.write_file("n1", "/root/cluster.yaml", read_description(checkout).replace("demo", "other"))
    assert "n2: in another cluster: demo" in run(bare, "n1", setup, ok=(2,))
    for node in ("n1", "n2"):
        run(bare, node, INSTALL_AGAIN)
    saved = "grep -q no-quorum-policy /var/lib/pacemaker/cib/cib.xml"
    run(bare, "n2", f"until {saved}; do crm_attribute --name no-quorum-policy --update stop; sleep 1; done")
    assert "n2: its cluster debian has resources or settings" in run(bare, "n1", setup, ok=(2,))
    run(bare, "n2", INSTALL_AGAIN)
    run(bare, "n1", "rm -r certificates")
    assert len(kill_at_each_step(bare, log, "cluster", "setup", "cluster.yaml")) >= 10
    assert run(bare, "n1", setup).endswith("the cluster matches its description\n")
    assert list_online(bare) == ["n1", "n2"]
