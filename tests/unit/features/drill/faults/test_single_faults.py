"""What is peculiar to single faults: what they refuse, and what exactly they do."""

from __future__ import annotations

import json

import pytest

from kvmha.errors import UserError
from kvmha.features.drill.faults import daemons, node_fault, storage
from kvmha.features.drill.faults.plan import NFT_TABLE, stop_background_argv
from kvmha.store.files import DRILL_INPUT, DRILL_TABLE, KILLED_AGENT
from kvmha.tools import drbd
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib
from tests import drbd_recordings
from tests.places import FAULT_STATES
from tests.unit.features.drill.faults.test_node_fault import CONF, DRBD_EVENTS, FENCE_CIB, UUID, Node, fault, furnish


@pytest.fixture
def node():
    host = Node()
    furnish(host)
    return host


def rules(host):
    return host.given["nft", "-f", "-"]


def without_quorum_device(host):
    host.files[corosync_conf.PATH] = CONF


def without_nfs(host):
    host.files["/proc/self/mounts"] = b"/dev/sda1 / ext4 rw 0 0\n"


def in_container(host):
    host.commands["systemd-detect-virt", "--container"] = "systemd-nspawn\n"


def without_drbd(host):
    host.failing["drbdadm", "dump", "all"] = (1, "", "no resources defined!")


def without_module(host):
    del host.files[drbd.LOADED]


def promoted(host):
    host.commands[drbd.events_argv()] = DRBD_EVENTS.format(role="Primary", peer="Secondary")


def promoted_nowhere(host):
    host.commands[drbd.events_argv()] = DRBD_EVENTS.format(role="Secondary", peer="Secondary")


def without_sbd(host):
    host.commands["systemctl", "is-active", "sbd"] = (3, "inactive\n", "")


def without_mapper(host):
    argv = next(argv for argv in host.commands if argv[:2] == ("dmsetup", "info"))
    host.failing[argv] = (1, "", "Device /dev/vg/r0 not found\nCommand failed.\n")


def mounted(host):
    host.files["/proc/self/mountinfo"] = b"22 1 253:4 / /srv rw - ext4 /dev/vg/r0 rw\n"


def unused(host):
    del host.files["/sys/dev/block/253:4/holders/drbd0"]
    host.commands[
        "dmsetup", "info", "--columns", "--noheadings", "--options", "open", "--major", "253", "--minor", "4"
    ] = "0\n"  # fmt: skip


def without_netem(host):
    argv = ("unshare", "--net", "tc", "qdisc", "add", "dev", "lo", "root", "netem", "delay", "0ms")
    host.failing[argv] = (2, "", "Error: Specified qdisc kind is unknown.\n")


def by_watchdog(host):
    host.commands[cib.query_argv()] = FENCE_CIB.replace('name="ip"', 'name="other"')


def without_controller(host):
    host.programs.clear()
    host.processes.clear()


def as_it_is(host):
    pass


@pytest.mark.parametrize(
    ("name", "change", "path", "message"),
    [
        pytest.param(
            "kernel-crash", in_container, "", r"cannot crash the kernel of a container \(systemd-nspawn\)", id="crash"
        ),
        pytest.param("qdevice-lost", without_quorum_device, "", "no quorum device of model net", id="qdevice"),
        pytest.param(
            "fencing-lost",
            by_watchdog,
            "",
            r"fence-n2 \(fence_ipmilan\): fence device without the option ip",
            id="fencing",
        ),
        pytest.param("link-delay", without_netem, "", "qdisc kind is unknown.*netem", id="netem"),
        pytest.param("drbd-cut", without_drbd, "", "no DRBD resource with a peer", id="drbd"),
        pytest.param("split-brain", without_drbd, "", "no DRBD resource with a peer", id="split"),
        pytest.param("split-brain", without_module, "", "no DRBD resource with a peer", id="module"),
        pytest.param(
            "split-brain", promoted, "", "n2: no DRBD resource is promoted on another node", id="split-promoted"
        ),
        pytest.param("split-brain", promoted_nowhere, "", "no DRBD resource is promoted on another", id="split-unused"),
        pytest.param("self-fencing", without_sbd, "", "n2: sbd is not running", id="sbd"),
        pytest.param("nfs-lost", without_nfs, "", "no NFS mount", id="nfs"),
        pytest.param("disk-error", as_it_is, "", "needs --path", id="no-device"),
        pytest.param(
            "disk-error",
            without_mapper,
            "/dev/vg/r0",
            "device-mapper device: Device /dev/vg/r0 not found$",
            id="no-mapper",
        ),
        pytest.param("disk-error", mounted, "/dev/vg/r0", "mounted at /srv", id="mounted"),
        pytest.param("disk-error", unused, "/dev/vg/r0", "/dev/vg/r0: not in use", id="unused"),
        pytest.param("device-full", as_it_is, "/var/tmp", "is shared with other hosts", id="overlay"),
        pytest.param("device-full", as_it_is, "/nowhere", "n2: no such folder: /nowhere", id="no-folder"),
        pytest.param("pacemaker-controld-killed", without_controller, "", "0 processes found", id="no-daemon"),
    ],
)
def test_what_cannot_be_is_refused_with_the_reason_and_nothing_is_made(node, name, change, path, message):
    change(node)
    with pytest.raises(UserError, match=message):
        node_fault.inject_fault(node, "n2", fault(name, path=path, target="n2", links=("1",)))
    assert not FAULT_STATES & node.files.keys()
    assert not any(argv[0] in ("nft", "systemd-run", "kill") for argv in node.ran)


@pytest.mark.parametrize(
    ("name", "wanted", "unwanted"),
    [
        pytest.param("link-one-way", ['iifname "eth1" ip saddr 10.77.1.11 drop'], ["oifname"], id="one-way"),
        pytest.param(
            "link-mtu",
            ["ip saddr 10.77.1.11 meta length > 1000", "ip daddr 10.77.1.11 meta length > 1000"],
            ["eth0"],
            id="mtu",
        ),
        pytest.param("qdevice-lost", ["ip daddr 10.77.0.5 tcp dport 5403 drop"], ["ifname"], id="qdevice"),
        pytest.param("fencing-lost", ["ip daddr 10.77.9.2 drop", "ip saddr 10.77.9.2 drop"], ["ifname"], id="fencing"),
    ],
)
def test_a_rule_drops_what_it_is_about_and_nothing_else(node, name, wanted, unwanted):
    links = ("1",) if name.startswith("link") else ()
    node_fault.inject_fault(node, "n2", fault(name, links=links, target="n2"))
    assert all(each in rules(node) for each in wanted)
    assert not any(each in rules(node) for each in unwanted)


FLUSH = ("ip", "-4", "rule", "flush", "protocol", storage.DRILL_PROTOCOL)


def test_drbd_s_ports_find_no_way_out_by_the_protocols_that_the_node_has(node):
    node_fault.inject_fault(node, "n2", fault("drbd-cut"))
    assert ("sh", "-c", storage.BLOCK_ROUTES, "no-way", "4 sport 7790", "4 dport 7790") in node.ran
    node_fault.revert_fault(node)
    assert [argv for argv in node.ran if argv[0] == "ip"] == [FLUSH]


def test_a_split_brain_is_made_of_copies_that_nobody_writes_and_its_node_gives_way(node):
    node_fault.inject_fault(node, "n2", fault("split-brain", target="n2"))
    assert ("sh", "-c", storage.SPLIT, "part", "r0") in node.ran
    assert storage.SPLIT.index("outdate") < storage.SPLIT.index("new-current-uuid"), "nobody may promote it meanwhile"
    node_fault.revert_fault(node)
    assert ("sh", "-c", storage.GIVE_WAY, "give-way", "r0") in node.ran


def test_no_split_brain_is_made_with_drbd_9(node, checkout):
    recorded = checkout / "tests/contract/recorded/drbd/9.2.16-utils-9.33.0/synctarget.txt"
    node.commands[drbd.events_argv()] = recorded.read_text()
    with pytest.raises(UserError, match="n2: has DRBD 9"):
        node_fault.inject_fault(node, "n2", fault("split-brain", target="n2"))
    assert not any(storage.SPLIT in argv for argv in node.ran)


@pytest.mark.parametrize(
    ("change", "message", "undone"),
    [
        pytest.param(as_it_is, "it keeps its replicas of r0", [("drbdadm", "adjust", "r0")], id="peer"),
        pytest.param(without_drbd, "it has none of these resources", [], id="bystander"),
    ],
)
def test_the_others_keep_theirs_in_a_split_brain_and_take_the_connection_up_again(node, change, message, undone):
    change(node)
    node.ran.clear()
    assert node_fault.inject_fault(node, "n2", fault("split-brain", target="n1")).message == message
    assert not any(argv[0] == "sh" for argv in node.ran)
    node_fault.revert_fault(node)
    assert [argv for argv in node.ran if argv[:2] == ("drbdadm", "adjust")] == undone


def test_a_node_that_has_to_fence_itself_reaches_no_fence_device_and_the_others_not_its_own(node):
    node_fault.inject_fault(node, "n2", fault("self-fencing", target="n2"))
    told = node.files[DRILL_INPUT.path].decode()
    assert all(each in told for each in ('iifname "eth0" drop', 'oifname "eth1" drop', "ip daddr 10.77.9.2 drop"))
    node_fault.revert_fault(node)
    node_fault.inject_fault(node, "n2", fault("self-fencing", target="n1"))
    assert "ifname" not in rules(node), "the others stay connected"


def test_the_server_of_a_mount_is_not_reached_by_nfs_and_by_all_else(node):
    node_fault.inject_fault(node, "n2", fault("nfs-lost"))
    assert ("sh", "-c", storage.BLOCK_ROUTES, "no-way", "4 to 10.77.0.9 dport 2049") in node.ran
    node_fault.revert_fault(node)
    assert FLUSH in node.ran


def partition(node, **values):
    return node_fault.inject_fault(node, "n2", fault("partition", **{"at": node.clock + 10.0, **values}))


def test_a_partition_comes_at_the_moment_that_was_agreed_and_ends_by_itself(node):
    made = partition(node)
    assert made.at == node.clock + 10.0
    late = next(argv for argv in node.ran if f"--unit={node_fault.LATE_UNIT}" in argv)
    assert late[-3:] == (f"{made.at:.3f}", "20", NFT_TABLE)
    timer = next(argv for argv in node.ran if f"--unit={node_fault.UNIT}" in argv)
    assert f"--on-active={10 + 20 + node_fault.GRACE_S:g}" in timer


@pytest.mark.parametrize(
    ("after", "waits"),
    [pytest.param(5.0, 0.0, id="before"), pytest.param(12.0, 18.0, id="during"), pytest.param(40.0, 0.0, id="after")],
)
def test_a_node_heals_no_sooner_than_the_others(node, after, waits):
    partition(node)
    node.clock += after
    before = node.clock
    assert node_fault.revert_fault(node) == ("partition",)
    assert node.clock - before == waits


def test_an_order_that_comes_too_late_is_refused(node):
    with pytest.raises(UserError, match="came too late"):
        partition(node, at=node.clock + 0.5)
    assert not FAULT_STATES & node.files.keys()


def test_a_full_disk_is_emptied_and_pacemaker_told(node):
    node_fault.inject_fault(node, "n2", fault("device-full", path="/small"))
    node.ran.clear()
    node_fault.revert_fault(node)
    # It can only write again once there is room.
    assert node.ran[:2] == [stop_background_argv(), ("sh", "-c", storage.WRITE_AGAIN)]


def test_a_program_that_could_not_be_started_has_its_reason_in_the_journal(node):
    furnish(node)
    run = node.run
    node.run = lambda *argv, **more: run(*argv, **more).replace(rc=1) if "fill" in argv else run(*argv, **more)
    with pytest.raises(node_fault.CommandError, match="see journalctl --unit=kvmha-drill-work on n2"):
        node_fault.inject_fault(node, "n2", fault("device-full", path="/small"))
    assert not FAULT_STATES & node.files.keys()


def test_what_cannot_be_undone_keeps_nothing_else_from_being_undone(node):
    node_fault.inject_fault(node, "n2", fault("disk-error", path="/dev/vg/r0"))
    load = ("dmsetup", "load", "vg-r0", DRILL_TABLE.path)
    node.failing[load] = (1, "", "device-mapper: reload ioctl failed: Device or resource busy")
    with pytest.raises(node_fault.CommandError, match="Device or resource busy"):
        node_fault.revert_fault(node)
    assert ("dmsetup", "resume", "vg-r0") in node.ran
    assert node.files[DRILL_TABLE.path] == b"0 2048 linear 8:1 0\n"
    node.failing.clear()
    node.commands[load] = ""
    assert node_fault.revert_fault(node) == ("disk-error",)


def test_memory_that_is_not_there_is_not_taken(node):
    node.files["/proc/meminfo"] = b"MemTotal: 4096000 kB\nMemAvailable: 900000 kB\n"
    with pytest.raises(UserError, match="only 878 MiB of memory free"):
        node_fault.inject_fault(node, "n2", fault("memory-load"))
    with pytest.raises(UserError, match="only 878 MiB"):
        node_fault.inject_fault(node, "n2", fault("memory-load", size_mib=2000))
    assert node_fault.inject_fault(node, "n2", fault("memory-load", size_mib=200)).message.startswith(
        "200 of 878 MiB of free memory are allocated"
    )


@pytest.mark.parametrize(
    ("path", "wanted"),
    [
        pytest.param("/small/a/b", ("/small", "tmpfs"), id="below"),
        pytest.param("/small", ("/small", "tmpfs"), id="itself"),
        pytest.param("/smaller", ("/", "overlay"), id="only-the-same-letters"),
        pytest.param("/my disk/x", ("/my disk", "xfs"), id="blank"),
    ],
)
def test_the_file_system_of_a_path_is_found(path, wanted):
    mounts = "overlay / overlay rw 0 0\ntmpfs /small tmpfs rw 0 0\n/dev/sdb /my\\040disk xfs rw 0 0\n"
    assert storage.find_file_system(mounts, path) == wanted


def test_drbd_s_ports_are_read_in_both_ways_of_writing_them():
    text = """resource a { on n1 { address ipv4 10.0.0.1:7789; } on n2 { address ipv6 [fd00::2]:7789; }
    connection { host n1 address ipv4 10.0.0.1:7801; host n2 address 10.0.0.2:7802; } }"""
    assert storage.parse_drbd_ports(text) == ("7789", "7801", "7802")


# ------------------------------------------------------------------- who waits for an agent


def agent(host, pid, action, *, guest="web1", program="/usr/lib/ocf/resource.d/kvmha/VirtualDomain"):
    host.processes[pid] = ("/usr/bin/python3", "-IS", program, action)
    host.files[f"/proc/{pid}/environ"] = f"PATH=/bin\0OCF_RESOURCE_INSTANCE={guest}\0".encode()


def test_the_agent_of_this_guest_in_this_action_is_killed_and_no_other(node):
    agent(node, 900, "monitor", guest="web2")
    agent(node, 901, "start")
    agent(node, 902, "monitor", program="/usr/lib/ocf/resource.d/kvmha/FloatingIP")
    node.after(3.0, lambda: agent(node, 903, "monitor"))
    at = daemons.kill_agent_in_action(node, "web1", "monitor")
    assert [pid for pid, _ in node.killed] == [903]
    assert at >= 1003.0
    assert daemons.read_kill_time(node) == at


def test_a_process_that_becomes_an_agent_later_is_seen(node):
    node.processes[903] = ("/usr/lib/pacemaker/pacemaker-execd",)
    node.after(0.1, lambda: agent(node, 903, "stop"))
    daemons.kill_agent_in_action(node, "web1", "stop")
    assert [pid for pid, _ in node.killed] == [903]


def test_what_an_earlier_drill_has_met_does_not_count(node):
    node.files[KILLED_AGENT.path] = json.dumps({"at": 5.0, "pid": 3}).encode()
    node_fault.inject_fault(node, "n2", fault("agent-killed-stop", name_of_guest="web1", uuid=UUID))
    assert daemons.read_kill_time(node) is None
    assert [pid for pid, _ in node.killed] == [700], "the guest fails, so that it is stopped"
    hunter = next(argv for argv in node.ran if "drill-kill-agent" in argv)
    assert hunter[-1] == '{"guest": "web1", "action": "stop"}'


@pytest.mark.parametrize(("case", "volumes"), [("connected-primary", ("r0/0",)), ("disk-error-detach-primary", ())])
def test_only_what_the_drill_has_detached_is_attached_and_no_connection_is_changed(node, case, volumes):
    node.commands[drbd.events_argv()] = drbd_recordings.recorded("8.4.11", case)
    node_fault.inject_fault(node, "n2", fault("disk-error", path="/dev/vg/r0"))
    node_fault.revert_fault(node)
    assert ("sh", "-c", storage.ATTACH, "attach", *volumes) in node.ran
    assert ("sh", "-c", storage.ADJUST) not in node.ran


def test_no_load_is_written_to_storage_that_other_hosts_share(node):
    node.files["/proc/self/mounts"] = b"nas:/srv /var/tmp nfs4 rw 0 0\n"
    with pytest.raises(UserError, match=r"\(nfs4\) is shared with other hosts"):
        node_fault.inject_fault(node, "n2", fault("io-load", path="/var/tmp", target="n2"))
    assert not any(argv[0] == "systemd-run" for argv in node.ran)
