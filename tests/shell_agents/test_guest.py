"""The two agents named VirtualDomain, on real libvirt and QEMU."""

from __future__ import annotations

import re

import pytest

from tests.shell_agents.comparison import Case, wait
from tests.shell_agents.libvirt_pair import CONFIG, SHARED, start_pair

pytestmark = pytest.mark.covers("kvmha/resources/virtual_domain/")

AGENT = "ocf:heartbeat:VirtualDomain"
CPU = "autoset_utilization_cpu"
HOST_MEMORY = "autoset_utilization_host_memory"
HV_MEMORY = "autoset_utilization_hv_memory"
BASE = {"config": CONFIG, "force_stop": "true", CPU: "false", HOST_MEMORY: "false", HV_MEMORY: "false"}


@pytest.fixture(scope="module")
def play(tmp_path_factory):
    with start_pair(tmp_path_factory.mktemp("pair")) as (n1, n2):

        def play(story, resource):
            n1.clear()
            n2.clear()
            n1.write_definition(resource.params["config"])
            return story(resource, n1, n2)

        yield play


# ------------------------------------------------------------------ start, monitor and stop


def life(resource, n1, _n2):
    return resource.codes(n1, "probe status start start monitor status stop stop monitor")


def validated(resource, n1, _n2):
    return resource.codes(n1, "validate-all")


def started(resource, n1, _n2):
    return resource.codes(n1, "start")


def not_mounted(resource, n1, _n2):
    n1.write_definition(name="scratch", number=2)
    n1.sh(f"virsh create {CONFIG}; rm {CONFIG}")
    return [*resource.codes(n1, "probe stop"), n1.virsh("list --name")]


def unmounted_below_guest(resource, n1, _n2):
    n1.virsh(f"create {CONFIG}")
    resource.do(n1, "probe")
    n1.file(CONFIG).unlink()
    return [*resource.codes(n1, "probe stop"), n1.virsh("list --name")]


def defined_before(resource, n1, _n2):
    n1.virsh(f"define {CONFIG}")
    resource.do(n1, "start stop")
    return n1.virsh("list --all --name")


def paused(resource, n1, _n2):
    resource.do(n1, "start")
    n1.virsh("suspend web1")
    return resource.codes(n1, "monitor")


def shut_down(resource, n1, _n2):
    """Return the modes in which libvirt is asked for a shutdown: 0 is any, 1 ACPI, 2 the guest agent."""
    resource.do(n1, "start")
    stop = resource.begin(n1, "stop")
    wait(lambda: stop.poll() is not None or n1.logged("system_powerdown"))
    # In place of a system that heeds its power button.
    n1.run("virsh", "qemu-monitor-command", "--hmp", "web1", "quit", check=False)
    assert stop.wait(120) == 0
    calls = n1.logged(r"virDomainShutdown\w*:\d+ : .*")
    return list(dict.fromkeys(int(call.partition("flags=")[2] or "0", 16) for call in calls))


def button_pressed(resource, n1, n2):
    shut_down(resource, n1, n2)
    return bool(n1.logged("system_powerdown"))


def script_fails(resource, n1, _n2):
    n1.stand_in("check")
    resource.do(n1, "start")
    at_start = len(n1.calls("check"))
    resource.do(n1, "monitor", depth=20)
    assert len(n1.calls("check")) == at_start + 1
    n1.stand_in("check", "exit 1")
    return [at_start, *resource.codes(n1, "monitor"), *resource.codes(n1, "monitor", depth=20)]


def read_utilization(node):
    return dict(re.findall(r'<nvpair [^>]*name="(\w+)" value="(\d+)"', node.file("/run/cib.xml").read_text()))


def measured(resource, n1, _n2):
    resource.do(n1, "start")
    return read_utilization(n1)


def measured_by_default(resource, n1, n2):
    del resource.params[CPU]
    return measured(resource, n1, n2)


def measured_by_monitor(resource, n1, _n2):
    n1.virsh(f"create {CONFIG}")
    resource.do(n1, "monitor")
    return read_utilization(n1)


def in_stopped_pool(resource, n1, _n2):
    disk = "<disk type='volume'><source pool='images' volume='disk'/><target dev='vda'/></disk>"
    n1.write_definition(devices=disk)
    n1.sh(f"truncate -s 1M {SHARED}/disk; virsh pool-define-as images dir --target {SHARED}")
    try:
        return resource.codes(n1, "start")
    finally:
        n1.virsh("pool-destroy images; pool-undefine images")


# ------------------------------------------------------------------ what is saved


def edit(node, old, new):
    """Change the guest's memory, in MiB."""
    node.sh(f"VISUAL='sed -i s/{old * 1024}/{new * 1024}/' virsh edit web1")


def memory_at_start(resource, node):
    resource.do(node, "start")
    return int(re.search(r"<memory unit='KiB'>(\d+)", node.virsh("dumpxml web1"))[1]) // 1024


def edited(resource, n1, _n2):
    resource.do(n1, "start")
    edit(n1, 16, 24)
    resource.do(n1, "monitor stop")
    return memory_at_start(resource, n1)


def edited_and_powered_off(resource, n1, n2):
    resource.do(n1, "start")
    edit(n1, 16, 24)
    n1.virsh("destroy web1")
    assert resource.codes(n1, "monitor stop") == [7, 0]
    return memory_at_start(resource, n2)


def edited_on_each_node(resource, n1, n2):
    """The persistent domain that stays on n1 must not bring the first edit back."""
    sizes = []
    for node in (n1, n2, n1):
        sizes.append(memory_at_start(resource, node))
        edit(node, sizes[-1], sizes[-1] + 8)
        resource.do(node, "monitor stop")
    return [*sizes, memory_at_start(resource, n2)]


def edited_and_migrated(resource, n1, n2):
    resource.do(n1, "start")
    edit(n1, 16, 24)
    migrate(resource, n1, n2)
    resource.do(n2, "monitor stop")
    return memory_at_start(resource, n2)


def edited_before_node_dies(resource, n1, n2):
    resource.do(n1, "start")
    edit(n1, 16, 24)
    resource.do(n1, "monitor")
    n1.virsh("destroy web1")
    return memory_at_start(resource, n2)


def changed_live(resource, n1, _n2):
    resource.do(n1, "start")
    n1.virsh("desc web1 --live changed")
    resource.do(n1, "monitor stop start")
    return n1.virsh("desc web1")


def synced(resource, n1, n2):
    return [edited(resource, n1, n2), *set(n1.calls("csync2"))]


def list_files(node, pattern):
    return [file.name for file in node.file(SHARED).glob(pattern)]


def continued(resource, n1, n2):
    resource.do(n1, "start stop")
    states = list_files(n1, "*.state*")
    resource.do(n2, "start")
    return [*states, n2.virsh("domstate --reason web1"), *list_files(n1, "*.state*")]


def overlaid(resource, n1, _n2):
    n1.sh(f"truncate -s 1M {SHARED}/base")
    resource.do(n1, "start stop")
    (image,) = list_files(n1, "*.qcow2")
    assert f"backing file: {SHARED}/base" in n1.sh(f"qemu-img info {SHARED}/{image}")
    return image


def keeps_writes(resource, n1, n2):
    image = f"{SHARED}/{overlaid(resource, n1, n2)}"
    n1.run("qemu-io", "-c", "write -P 7 0 512", image)
    resource.do(n1, "start")
    return "07 07" in n1.run("qemu-io", "-c", "read -v 0 16", image)


def copied_in(resource, n1, n2):
    overlaid(resource, n1, n2)
    return [call.split()[3:] for call in n1.calls("virt-copy-in")]


# ------------------------------------------------------------------ migration


def migrate(resource, n1, n2):
    ends = {"migrate_source": "n1", "migrate_target": "n2"}
    resource.do(n1, "migrate_to", **ends)
    resource.do(n2, "migrate_from", **ends)
    resource.do(n1, "stop")
    assert [node.virsh("list --name --state-running") for node in (n1, n2)] == ["", "web1"]


def logins(resource, n1, n2):
    """Migrate, and return as whom and where ssh has logged in."""
    resource.do(n1, "start")
    migrate(resource, n1, n2)
    calls = [call for call in n1.calls("ssh") if " -G " not in call]
    return {"@".join(re.findall(r" (?:-l|--) (\S+)", call)) for call in calls}


def memory_host(resource, n1, n2):
    logins(resource, n1, n2)
    return n2.logged(r'"migrate_uri"\]=\(string\)tcp:/*([\w-]+)')[0]


def has_port(resource, n1, n2):
    logins(resource, n1, n2)
    return n2.logged(r'"migrate-incoming".*:(\d+)"')[0] == "50000"


def bandwidth(resource, n1, n2):
    logins(resource, n1, n2)
    return int(n1.logged(r'"migrate-set-parameters".*"max-bandwidth":(\d+)')[0]) >> 20


def capabilities(resource, n1, n2):
    logins(resource, n1, n2)
    return set(n1.logged(r'"capability":"(xbzrle|auto-converge)","state":true'))


def is_compressed(resource, n1, n2):
    return "xbzrle" in capabilities(resource, n1, n2)


def first_downtime(resource, n1, n2):
    """The guest is gone before the shell agent sets it, so what it asks of virsh counts."""
    n1.stand_in("virsh", 'exec /usr/bin/virsh "$@"')
    logins(resource, n1, n2)
    asked = [call.split()[-1] for call in n1.calls("virsh") if "setmaxdowntime" in call]
    return int((asked or n1.logged(r'"migrate-set-parameters".*"downtime-limit":(\d+)'))[0])


LIFE = [7, 7, 0, 0, 0, 0, 0, 0, 7]
GENTLY = {"force_stop": "false"}
SAVE = {"save_config_on_stop": "true"}
IMAGE = {"backingfile": f"{SHARED}/base"}
TCP = {"migration_transport": "tcp"}
SSH = {"migration_transport": "ssh"}
SUFFIX = {**SSH, "migration_network_suffix": "-mig"}

CASES = (
    Case("config", life, {}, LIFE),
    Case("config", not_mounted, {}, [7, 0, "scratch"]),
    Case("config", unmounted_below_guest, {}, [7, 0, "web1"], ours=[190, 0, ""]),
    Case("config", defined_before, {}, "", ours="web1"),
    Case("on_paused", paused, {}, [0], ours=[190]),
    Case("hypervisor", life, {"hypervisor": "qemu:///system"}, LIFE),
    Case("hypervisor", validated, {"hypervisor": "lxc:///"}, [0], ours=[6]),
    Case("force_stop", button_pressed, {"force_stop": "1"}, False),
    Case("force_stop", button_pressed, GENTLY, True),
    Case("force_stop", button_pressed, {"force_stop": "Yes"}, True),
    Case("shutdown_mode", shut_down, {**GENTLY, "shutdown_mode": "agent"}, [0], ours=[2, 1]),
    Case("monitor_scripts", script_fails, {"monitor_scripts": "/usr/local/sbin/check"}, [1, 1, 1], ours=[0, 0, 0]),
    Case(CPU, measured, {CPU: "true"}, {"cpu": "2"}),
    Case(CPU, measured_by_default, {CPU: "true"}, {"cpu": "2"}, ours={}),
    Case(CPU, measured_by_monitor, {CPU: "true"}, {"cpu": "2"}, ours={}),
    Case(HOST_MEMORY, measured, {HOST_MEMORY: "true"}, {"host_memory": "16"}),
    Case(HV_MEMORY, measured, {HV_MEMORY: "true"}, {"hv_memory": "16"}),
    Case("start_resources", in_stopped_pool, {}, [1]),
    Case("start_resources", in_stopped_pool, {"start_resources": "true"}, [0]),
    Case("save_config_on_stop", edited, {}, 16),
    Case("save_config_on_stop", edited, SAVE, 24),
    Case("save_config_on_stop", changed_live, SAVE, "changed"),
    Case("save_config_on_stop", edited_and_powered_off, SAVE, 24),
    Case("save_config_on_stop", edited_on_each_node, SAVE, [16, 24, 32, 40]),
    Case("save_config_on_stop", edited_and_migrated, {**SAVE, **TCP}, 16, ours=24),
    Case("save_config_on_stop", edited_before_node_dies, SAVE, 24, ours=16),
    Case("sync_config_on_stop", synced, {"sync_config_on_stop": "true"}, [24, f"csync2 -x {CONFIG}"]),
    Case("snapshot", continued, {**GENTLY, "snapshot": SHARED}, ["web1.state", "running (restored)"]),
    Case("snapshot", validated, {"snapshot": SHARED}, [6]),
    Case("snapshot", started, {**GENTLY, "snapshot": "/run/absent"}, [0], ours=[1]),
    Case("backingfile", keeps_writes, IMAGE, True),
    Case("backingfile", overlaid, {**IMAGE, "config": f"{SHARED}/a.b.xml"}, "a.qcow2", ours="a.b.qcow2"),
    Case("stateless", keeps_writes, {**IMAGE, "stateless": "true"}, False),
    Case("copyindirs", copied_in, {**IMAGE, "copyindirs": "/etc /usr"}, [["/etc", "/usr", "/"]]),
    Case("copyindirs", started, {"copyindirs": "/etc"}, [0]),
    Case("migration_transport", logins, TCP, set()),
    Case("migration_transport", logins, SSH, {"n2"}),
    Case("migration_transport", validated, {"migration_transport": "libssh"}, [0], ours=[6]),
    Case("migration_user", logins, {**SSH, "migration_user": "virt"}, {"virt@n2"}),
    Case("migration_user", logins, {**SSH, "migration_user": "virt_1"}, {"n2"}),
    Case("migration_user", logins, {**TCP, "migration_user": "unused"}, set()),
    Case("migration_network_suffix", logins, SUFFIX, {"n2-mig"}),
    Case("migration_network_suffix", memory_host, SUFFIX, "n2-mig"),
    Case("remoteuri", logins, {**TCP, "remoteuri": "qemu+ssh://virt@%n-ib/system"}, {"virt@n2-ib"}),
    Case("migrateuri", memory_host, {**TCP, "migrateuri": "tcp://%n-ib"}, "n2-ib"),
    Case("migrateuri", memory_host, {**SUFFIX, "migrateuri": "tcp://%n-ib"}, "n2-mig-ib", ours="n2-ib"),
    Case("migrateport", has_port, {**SUFFIX, "migrateport": "50000"}, True),
    Case("migrateport", has_port, {**TCP, "migrateport": "50000"}, False),
    Case("migration_speed", bandwidth, {**TCP, "migration_speed": "77"}, 77),
    Case("migration_downtime", first_downtime, {**TCP, "migration_downtime": "1000"}, 1000, ours=350),
    Case("migration_schedule", capabilities, TCP, set(), ours={"auto-converge"}),
    Case("migrate_options", is_compressed, {**TCP, "migrate_options": "--compressed"}, True),
    Case("migrate_options", validated, {"migrate_options": "--timeout 60"}, [0], ours=[6]),
)


@pytest.mark.parametrize("case", CASES, ids=str)
def test_both_agents(case, play):
    case.check(AGENT, BASE, play)
