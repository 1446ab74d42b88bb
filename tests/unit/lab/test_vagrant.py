"""What virtual machines are made of, and what is said where they cannot be made."""

from __future__ import annotations

import configparser
import io
import json
import os
import pathlib
import pwd
import re
import shutil
from pathlib import Path

import pytest

from kvmha.cluster.description import cluster_yaml, render
from kvmha.host import Host, data_files
from kvmha.lab import (
    host_requirements,
    image_packages,
    lab_libvirt,
    nodes,
    uml_cluster_setup,
    vagrant,
    vagrant_box,
    vagrant_site,
)
from kvmha.lab.cluster_setup import describe_cluster, quorum_address
from kvmha.lab.host_requirements import VAGRANT_COMMANDS, memory_error, vagrant_error
from kvmha.lab.network import ports
from kvmha.lab.plan import LabError, cache_folder, make_plan
from tests.fakes import FakeHost

PLAN = make_plan("a", nodes=2, kernel="vagrant")
WITH_DEVICE = make_plan("a", nodes=2, kernel="vagrant", quorum_device=True)
PLUGINS = ("vagrant", "plugin", "list")


def read(name):
    return pathlib.Path(data_files.find_folder("vagrant"), name).read_text()


# ------------------------------------------------------------------ preflight


def test_nothing_lacks_where_all_is_installed():
    host = FakeHost()
    host.commands[PLUGINS] = "vagrant-libvirt (0.11.2, system)\n"
    assert vagrant_error(host) is None


@pytest.mark.parametrize(("program", "package"), VAGRANT_COMMANDS.items())
def test_a_program_that_lacks_is_named_with_its_package(program, package):
    host = FakeHost()
    host.which = lambda name: None if name == program else f"/usr/bin/{name}"
    assert vagrant_error(host) == f"not installed: {program} (apt install {package})"


def test_vagrant_without_a_way_to_libvirt_is_told():
    host = FakeHost()
    host.commands[PLUGINS] = "No plugins installed.\n"
    assert "apt install vagrant-libvirt" in vagrant_error(host)


def test_a_vagrant_that_does_not_work_says_why():
    host = FakeHost()
    host.commands[PLUGINS] = (1, "", "cannot load such file -- net/ssh")
    assert "cannot load such file" in vagrant_error(host)


@pytest.mark.skipif(Host().which("vagrant") is None, reason="vagrant is not installed")
def test_the_question_whether_vagrant_works_leaves_nothing_in_anybodys_home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("VAGRANT_HOME", str(tmp_path / "own"))
    # The user nobody has a home that does not exist.
    home = Path(pwd.getpwuid(os.getuid()).pw_dir)
    before = set(home.glob("*"))
    vagrant_error(Host())
    assert list(tmp_path.iterdir()) == []
    assert set(home.glob("*")) == before


def test_too_little_memory_is_told_with_what_is_needed():
    assert "2 nodes need 2.5" in memory_error("MemAvailable: 2000000 kB\n", 2, vagrant.MEMORY_MIB * 1024**2)
    assert memory_error("MemAvailable: 3000000 kB\n", 2, vagrant.MEMORY_MIB * 1024**2) is None


def test_too_little_room_is_told_before_anything_is_made(monkeypatch):
    asked = []
    monkeypatch.setattr(
        host_requirements.image, "disk_space_error", lambda folder, needed: asked.append(needed) or f"{folder} is full"
    )
    assert "KVMHA_LAB_STATE" in host_requirements.capacity_error(FakeHost(), PLAN)
    # The disk of each machine grows, and the disk of the box is there once for all of them.
    assert asked[0] > host_requirements.LAB_SPACE


def test_room_for_what_is_built_first_is_asked_for_at_once(monkeypatch):
    """The box is built after the image, and would miss its room minutes later."""
    asked = []
    monkeypatch.setattr(
        host_requirements.image, "disk_space_error", lambda folder, needed: asked.append((folder, needed))
    )
    host = FakeHost()
    host.files["/proc/meminfo"] = b"MemAvailable: 9000000 kB\n"
    assert host_requirements.capacity_error(host, PLAN) is None
    assert asked[-1] == (cache_folder(), host_requirements.image.IMAGE_SPACE + vagrant_box.BOX_SPACE)
    host.files[vagrant_box.locate_box("bookworm").folder] = b""
    assert host_requirements.capacity_error(host, PLAN) is None
    assert asked[-1] == (cache_folder(), host_requirements.image.IMAGE_SPACE)


def test_the_machine_of_the_quorum_device_needs_memory_as_well(monkeypatch):
    monkeypatch.setattr(host_requirements.image, "disk_space_error", lambda _folder, _needed: None)
    host = FakeHost()
    host.files["/proc/meminfo"] = b"MemAvailable: 3000000 kB\n"
    assert host_requirements.capacity_error(host, PLAN) is None
    assert "use fewer nodes" in host_requirements.capacity_error(host, WITH_DEVICE)


def test_a_machine_that_is_gone_is_missed_by_name():
    host = FakeHost()
    asked = ("virsh", "--quiet", "--connect", lab_libvirt.uri(PLAN), "list", "--all", "--name")
    host.commands[asked] = "kvmha-n1\n\n"
    assert (
        vagrant.missing_machines_error(host, PLAN)
        == "lab a: machines missing: n2 (kvmha lab down --name a removes the rest)"
    )
    host.commands[asked] = "kvmha-n1\nkvmha-n2\n"
    assert vagrant.missing_machines_error(host, PLAN) is None
    assert "machines missing: q1" in vagrant.missing_machines_error(host, WITH_DEVICE)


def test_the_quorum_device_gets_its_power_back_with_the_nodes():
    host = FakeHost()
    virsh = ("virsh", "--quiet", "--connect", lab_libvirt.uri(PLAN))
    host.commands[(*virsh, "domstate", "kvmha-q1")] = "running\n"
    vagrant.start_quorum_device(host, PLAN)
    vagrant.start_quorum_device(host, WITH_DEVICE)
    assert len(host.ran) == 1
    host.commands[(*virsh, "domstate", "kvmha-q1")] = "shut off\n"
    host.commands[(*virsh, "start", "kvmha-q1")] = ""
    vagrant.start_quorum_device(host, WITH_DEVICE)
    assert host.ran[-1][-2:] == ("start", "kvmha-q1")


OVERWRITTEN = r"printf '\033[KProgress: 50%%\033[Kit broke\n'; exit 1"


def test_what_vagrant_said_before_it_failed_outlives_the_lab(tmp_path, monkeypatch):
    """A lab that does not come up is removed, and its folder with it."""
    monkeypatch.setenv("KVMHA_LAB_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("KVMHA_LAB_STATE", str(tmp_path / "state"))
    plan = make_plan("a", nodes=2, kernel="vagrant")
    monkeypatch.setattr(vagrant, "argv", lambda _plan, *words: ("sh", "-c", OVERWRITTEN))
    host = Host()
    host.write(f"{plan.nodes[1].folder}/console.log", "Kernel panic\n")
    host.write(
        f"{lab_libvirt.folder(plan)}/log/qemu/kvmha-n2.log", "/usr/bin/qemu \\\n-S \\\nterminating on signal 15\n"
    )
    with pytest.raises(LabError, match=f"vagrant up failed: it broke .log: {tmp_path}/cache/") as told:
        vagrant.run_vagrant(host, plan, "up", progress=lambda _phase, _text: None)
    shutil.rmtree(plan.folder)
    story = pathlib.Path(str(told.value).rpartition(" ")[2].rstrip(")")).read_text()
    assert re.match(r" +\d\.\d it broke\n", story)
    assert "the log of QEMU of n2 ends with:\nterminating on signal 15" in story
    assert "the console of n2 ends with:\nKernel panic" in story


TRACEBACK = """\
==> n1: Waiting for domain to get an IP address...
/usr/lib/ruby/vendor_ruby/fog/wait_for.rb:11:in `wait_for': The specified wait_for timeout was exceeded (TimeoutError)
\tfrom /usr/lib/ruby/vendor_ruby/fog/model.rb:69:in `wait_for'
\tfrom /usr/share/vagrant/action/warden.rb:48:in `call'
\tfrom /usr/share/vagrant/action/runner.rb:89:in `block in run'
\tfrom /usr/share/vagrant/util/busy.rb:19:in `busy'
\tfrom /usr/share/vagrant/action/runner.rb:89:in `run'
"""


@pytest.fixture
def broken(tmp_path, monkeypatch):
    """Return a function that has a shell script run as vagrant, and returns why it failed."""
    monkeypatch.setenv("KVMHA_LAB_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("KVMHA_LAB_STATE", str(tmp_path / "state"))
    plan = make_plan("a", nodes=2, kernel="vagrant")

    def run(script, host=None):
        monkeypatch.setattr(vagrant, "argv", lambda _plan, *words: ("sh", "-c", script, plan.folder))
        with pytest.raises(LabError) as told:
            vagrant.run_vagrant(host or Host(), plan, "up", progress=lambda _phase, _text: None)
        return str(told.value)

    Host().write(f"{plan.nodes[0].folder}/console.log", "")
    return run


def test_of_a_traceback_only_the_error_is_said(broken, tmp_path):
    (tmp_path / "said").write_text(TRACEBACK)
    said = broken(f"cat {tmp_path}/said; exit 1")
    assert said.startswith(
        "vagrant up failed: n1: Waiting for domain to get an IP address... "
        "The specified wait_for timeout was exceeded (TimeoutError) (log: "
    )
    assert "warden.rb" in pathlib.Path(said.rpartition(" ")[2].rstrip(")")).read_text()


PROVISIONER = """\
    n1: kvmha: cluster.yaml: line 3: unknown field
The SSH command responded with a non-zero exit status. Vagrant
assumes that this means the command failed. The output for this command
should be in the log above. Please read the output to determine what
went wrong.
"""


def test_of_a_failed_provisioner_its_own_words_are_said(broken, tmp_path):
    (tmp_path / "said").write_text(PROVISIONER)
    said = broken(f"cat {tmp_path}/said; exit 1")
    assert said.startswith("vagrant up failed: n1: kvmha: cluster.yaml: line 3: unknown field (log: ")


def test_a_machine_that_still_says_something_is_waited_for(broken, monkeypatch):
    monkeypatch.setattr(vagrant, "CHECK_INTERVAL_S", 0.1)
    monkeypatch.setattr(vagrant, "SILENCE_TIMEOUT_S", 1.0)
    slowly = 'for n in 1 2 3 4 5 6 7 8; do sleep 0.2; echo $n >>"$0/n1/console.log"; done; echo it booted; exit 1'
    assert "it booted" in broken(slowly)
    assert broken("sleep 60").startswith("vagrant up failed: no output from Vagrant or a machine for 1 s (log: ")
    monkeypatch.setattr(vagrant, "MAX_UP_S", 0.5)
    assert broken("while sleep 0.1; do echo $$; done").startswith("vagrant up failed: not finished after 0.5 s (log: ")


def test_a_machine_that_has_ended_is_not_waited_for(broken, monkeypatch):
    monkeypatch.setattr(vagrant, "CHECK_INTERVAL_S", 0.1)
    monkeypatch.setattr(vagrant, "ENDED_TIMEOUT_S", 0.5)
    found_once = {"n2": 7}
    monkeypatch.setattr(vagrant, "find_process", lambda _host, node: found_once.pop(node.name, None))
    said = broken("while sleep 0.1; do echo waiting for n2; done")
    assert said.startswith(
        "vagrant up failed: the virtual machine of n2 has ended, perhaps killed for lack of memory (log: "
    )


@pytest.mark.parametrize(
    ("options", "said"),
    [
        pytest.param({"kernel": "vagrant", "sbd": "usb"}, "unknown kind: 'usb'", id="unknown"),
        pytest.param({"kernel": "uml", "sbd": "disk"}, "needs --kernel vagrant", id="no-disk"),
        pytest.param({"kernel": "vagrant", "sbd": "diskless", "nodes": 2}, "--nodes 3", id="no-majority"),
        pytest.param({"kernel": "vagrant", "quorum_device": True, "nodes": 3}, "--quorum-device", id="three"),
    ],
)
def test_sbd_that_would_fence_nobody_is_refused(options, said):
    with pytest.raises(LabError, match=said):
        make_plan("a", **options)


# ------------------------------------------------------------------- the box


@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_the_box_has_what_the_nodes_of_other_labs_have(suite):
    wanted = set(image_packages.node_packages(suite))
    assert wanted - set(image_packages.box_packages(suite)) == set(image_packages.EXCLUDED_FROM_BOX)


def test_another_recipe_makes_another_box(monkeypatch):
    before = vagrant_box.locate_box("bookworm")
    monkeypatch.setattr(image_packages, "BOX_PACKAGES", (*image_packages.BOX_PACKAGES, "vim"))
    after = vagrant_box.locate_box("bookworm")
    assert before.folder != after.folder
    assert before.name != after.name


def test_all_that_a_machine_is_made_by_is_installed_with_the_package():
    setup = configparser.ConfigParser()
    setup.read(pathlib.Path(data_files.find_folder("vagrant")).parent / "setup.cfg", encoding="utf-8")
    listed = setup["options.data_files"]
    root = pathlib.Path(data_files.find_folder("vagrant"))
    tracked = [
        path for path in root.rglob("*") if path.is_file() and "site" not in path.parts and ".vagrant" not in path.parts
    ]
    for path in tracked:
        inside = str(path.relative_to(root.parent))
        globs = [word.strip() for value in listed.values() for word in value.split(",")]
        assert any(pathlib.PurePath(inside).match(glob) for glob in globs), inside


# -------------------------------------------------------------- the machines


def test_the_vagrantfile_names_cables_and_addresses_as_the_lab_does():
    text = read("Vagrantfile")
    assert "NETWORKS = %w[link0 link1 mgmt]" in text
    assert '"#{name}-#{network}"' in text
    assert ports(PLAN.nodes[0]) == ("n1-link0", "n1-link1", "n1-mgmt")


def test_the_vagrantfile_knows_every_setting_that_the_lab_writes(tmp_path, monkeypatch):
    """It refuses a setting that it does not know, and no machine is made."""
    monkeypatch.setenv("KVMHA_LAB_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("KVMHA_LAB_STATE", str(tmp_path / "state"))
    monkeypatch.setattr(vagrant, "run_vagrant", lambda *_words, progress: None)
    plan = make_plan("a", nodes=2, kernel="vagrant")
    Host().write(f"{plan.folder}/site/site.tar", "")
    box = vagrant_box.locate_box("bookworm")
    vagrant.make_machines(Host(), plan, box, kvm=False, progress=lambda _phase, _text: None)
    written = json.loads(Host().read(vagrant.environment(plan)["KVMHA_VAGRANT"]))
    known = re.findall(r'^  "(\w+)" =>', read("Vagrantfile"), re.MULTILINE)
    assert set(written) <= set(known)
    assert written["nodes"] == 2


def vagrant_env(folder):
    """Return the environment of a vagrant(1) that reads lab.yaml in a folder, and writes nowhere else."""
    return {
        "HOME": str(folder), "VAGRANT_HOME": f"{folder}/home", "VAGRANT_DOTFILE_PATH": f"{folder}/machines",
        "VAGRANT_CWD": data_files.find_folder("vagrant"), "KVMHA_VAGRANT": f"{folder}/lab.yaml",
    }  # fmt: skip


@pytest.mark.skipif(Host().which("vagrant") is None, reason="vagrant is not installed")
@pytest.mark.parametrize(
    ("text", "said"),
    [
        pytest.param("nodes: 5", "nodes: a cluster has 2 or 3 nodes, not 5", id="size"),
        pytest.param("nodez: 2", "there is no setting nodez; there are nodes, ", id="setting"),
        pytest.param("nodes: [3", "is not YAML: did not find expected", id="syntax"),
        pytest.param("- 3", "settings are wanted, such as nodes: 3", id="list"),
        pytest.param("nodes: 3\nsite: /none", "kvmha lab site --nodes 3 /none makes it", id="site"),
    ],
)
def test_a_vagrantfile_that_cannot_be_followed_says_what_to_do(tmp_path, text, said):
    host = Host()
    host.write(f"{tmp_path}/lab.yaml", text)
    done = host.run("vagrant", "up", "--provider=libvirt", timeout=120.0, ok=None, env=vagrant_env(tmp_path))
    assert (done.rc, done.err.count("\n")) == (1, 1), done.err
    assert said in done.err


ADDRESS_TRIES = """\
load "{vagrantfile}"
def tries
  count = 0
  VagrantPlugins::ProviderLibvirt::Action::WaitTillUp.new(nil, nil).retryable(on: IOError, tries: 1) do
    count += 1
    raise IOError if count < 4
  end
  count
rescue IOError
  "gave up after #{{count}}"
end
slow = tries
SETTINGS["boot_timeout"] = 0
abort "#{{slow}}, #{{tries}}"
"""


@pytest.mark.skipif(Host().which("vagrant") is None, reason="vagrant is not installed")
def test_a_machine_may_take_as_long_for_its_address_as_for_its_boot(tmp_path):
    """vagrant-libvirt itself gives up after a quarter of an hour, and a busy host without KVM needs more."""
    host = Host()
    host.write(f"{tmp_path}/lab.yaml", "boot_timeout: 600")
    vagrantfile = f"{data_files.find_folder('vagrant')}/Vagrantfile"
    host.write(f"{tmp_path}/Vagrantfile", ADDRESS_TRIES.format(vagrantfile=vagrantfile))
    env = {**vagrant_env(tmp_path), "VAGRANT_CWD": str(tmp_path)}
    assert host.run("vagrant", "status", timeout=120.0, ok=None, env=env).err == "4, gave up after 1\n"


def test_a_node_is_the_emulator_that_has_its_disk():
    host = FakeHost()
    one, two = PLAN.nodes
    host.processes[7] = (
        "/usr/bin/qemu-system-x86_64",
        "-name",
        "guest=kvmha-n1",
        f'{{"driver":"file","filename":"{vagrant.disk_path(one)}"}}',
    )
    host.processes[8] = ("qemu-img", "info", f'"{vagrant.disk_path(two)}"')
    assert nodes.leader(host, PLAN, one) == 7
    assert nodes.leader(host, PLAN, two) is None
    assert nodes.processes(host, PLAN, one) == [7]


def test_a_cut_link_stays_cut_when_the_machine_gets_its_power():
    host = FakeHost()
    node = PLAN.nodes[0]
    virsh = ("virsh", "--quiet", "--connect", lab_libvirt.uri(PLAN))
    host.commands[(*virsh, "domstate", "kvmha-n1")] = "shut off\n"
    host.commands[(*virsh, "start", "kvmha-n1")] = ""
    ip = ("ip", "-netns", PLAN.netns)
    host.commands[(*ip, "link", "show", "dev", "n1-link0")] = ""
    host.commands[(*ip, "-batch", "-")] = ""
    host.files[f"/run/netns/{PLAN.netns}"] = b""
    host.files[f"{node.folder}/cut"] = b"0 1\n"
    nodes.start(host, PLAN, node, None)
    assert [argv[-2:] for argv in host.ran if argv[0] == "virsh"] == [("domstate", "kvmha-n1"), ("start", "kvmha-n1")]
    assert host.ran[-1] == (*ip, "-batch", "-")


def test_every_machine_has_the_addresses_of_its_node():
    for node in PLAN.nodes:
        texts = vagrant_site.render_networkd(node)
        assert f"Address={node.addresses[0]}/24" in texts["10-br0.network"]
        assert f"Address={node.addresses[1]}/24" in texts["10-link1.network"]
        assert f"Address={node.management}/24" in texts["10-mgmt.network"]
        for text in texts.values():
            parsed = configparser.RawConfigParser(strict=False)
            parsed.optionxform = str
            parsed.read_file(io.StringIO(text))


# -------------------------------------------------------------- the cluster


def test_the_description_puts_drbd_on_the_data_disk_and_moves_on_the_management_network():
    wanted = cluster_yaml.parse(describe_cluster(PLAN), "cluster.yaml")
    assert [each.disk for each in wanted.drbd] == [uml_cluster_setup.DISK]
    assert f"linear {vagrant.DATA_DISK} 0" in uml_cluster_setup.DISK_UNIT.format(device=vagrant.DATA_DISK)
    assert [node.migration_address for node in wanted.nodes] == [node.management for node in PLAN.nodes]
    assert wanted.sbd is None


def test_sbd_is_the_second_level_after_the_management_controller():
    wanted = cluster_yaml.parse(describe_cluster(make_plan("a", nodes=2, kernel="vagrant", sbd="disk")), "cluster.yaml")
    assert wanted.sbd.devices == (vagrant.SBD_DISK,)
    xml = render.render_cib(wanted)
    assert 'index="1" devices="fence-n1"' in xml
    assert 'index="2" devices="fence-sbd"' in xml


def test_without_a_disk_the_watchdog_is_the_second_level():
    wanted = cluster_yaml.parse(
        describe_cluster(make_plan("a", nodes=3, kernel="vagrant", sbd="diskless")), "cluster.yaml"
    )
    assert wanted.sbd.devices == ()
    assert 'index="2" devices="watchdog"' in render.render_cib(wanted)


def test_a_quorum_device_is_a_machine_with_an_address_of_its_own():
    plan = make_plan("a", nodes=2, kernel="vagrant", quorum_device=True)
    wanted = cluster_yaml.parse(describe_cluster(plan), "cluster.yaml")
    assert wanted.quorum.device.host == quorum_address()
    others = {address for node in plan.nodes for address in (*node.addresses, node.management, node.bmc)}
    assert quorum_address() not in others


def test_by_hand_there_are_no_management_controllers_and_sbd_fences_alone():
    wanted = cluster_yaml.parse(
        describe_cluster(make_plan("a", nodes=2, kernel="vagrant", sbd="disk"), has_bmc=False), "cluster.yaml"
    )
    assert not any(node.fencing for node in wanted.nodes)
    assert "stonith:fence_ipmilan" not in render.render_cib(wanted)


def test_the_folder_with_the_recipe_is_there():
    assert Host().exists(f"{data_files.find_folder('vagrant')}/box/build")
