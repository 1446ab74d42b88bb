"""Fields of cluster.yaml about the nodes: who they are, how they are fenced, and how they agree."""

from __future__ import annotations

from kvmha.cluster.description import parsers
from kvmha.cluster.description.fields.records import FenceDevice, QuorumDevice
from kvmha.cluster.description.yaml_reader import Field, choice_field, flag_field, number_field

FENCING_DELAY_S = 2
"""The time that a management controller takes to power a node off, with a second in reserve."""

# When a fenced node gets its power back.
LATER = "later"
AT_ONCE = "at-once"

LINKS = 8
"""knet knows the links 0 to 7 (corosync.conf(5), linknumber)."""

HIGHEST_NODE_ID = 32
"""DRBD 9 has the ids 0 to 31, and a node's is one less than in corosync."""

ROOM_NAME = "a name of at most 32 letters, digits, _ and -"

FROM_NODE_NAME = "set from the node's name (leave it out)"

FENCING = (
    Field(
        name="agent",
        parse=parsers.fence_agent,
        required=True,
        help="The fence agent that powers this node off and on, as `pcs stonith list` shows it: fence_ipmilan, "
        "fence_redfish, fence_virsh, fence_apc_snmp and others.",
        expects="the name of a fence agent, such as fence_ipmilan",
    ),
    Field(
        name="options",
        shape="options",
        default={},
        help="The agent's parameters, as `pcs stonith describe AGENT` shows them.",
        expects="the agent's options, such as {ip: 192.0.2.1, username: admin}",
        taken=(
            ("pcmk_host_list", FROM_NODE_NAME),
            ("pcmk_host_map", FROM_NODE_NAME),
            ("pcmk_host_check", FROM_NODE_NAME),
        ),
    ),
    number_field(
        "level",
        "",
        1,
        9,
        default=1,
        help="When it is tried: level 1 first, the next level only if that failed. Devices of one level act "
        "together, such as the two power supplies of a host.",
    ),
    Field(
        name="name",
        parse=parsers.xml_id,
        help="The name of the device's resource. Default: fence-NODE, fence-NODE-2 and so on.",
        expects="a letter or _, then letters, digits, dots, _ and -",
    ),
)

NODE = (
    Field(
        name="name",
        parse=parsers.host_name,
        required=True,
        help="The node's name: what `uname -n` says on it, with or without the domain.",
        expects="a host name: letters, digits and -, labels joined by dots",
    ),
    Field(
        name="addresses",
        shape="values",
        parse=parsers.address,
        required=True,
        help="One address for each corosync link, as many on every node; link 0 is used while it works.",
        expects="an IPv4 or IPv6 address for each corosync link",
    ),
    Field(
        name="fencing",
        shape="records",
        inner=FENCING,
        make=FenceDevice,
        default=(),
        may_be_one=True,
        help="How the others power this node off, so that its guests can start elsewhere: one device, or a list "
        "of them with levels. Only a cluster with sbd may leave it out.",
        expects="agent and options of the node's fence device, or a list of such",
    ),
    Field(
        name="migration_address",
        parse=parsers.address,
        help="The node's address on the migration network; on all nodes or on none. Without it, guests migrate "
        "over the network of link 0.",
        expects="an IPv4 or IPv6 address",
    ),
    Field(
        name="memory",
        parse=parsers.memory(64, 100_000_000),
        expects="MiB from 64 to 100000000, or such as 64G",
        help="Memory for all guests on this node together. If all nodes have it, Pacemaker starts a guest only "
        "where its memory fits.",
    ),
    number_field("vcpu", "", 1, 100_000, help="Virtual CPUs for all guests on this node together."),
    Field(
        name="networks",
        shape="values",
        parse=parsers.offer,
        help="Bridges, libvirt networks and macvtap interfaces that the node has for guests. Placement and N+1 "
        "compare this field and the next three with the guests' definitions: give each on all nodes, or on none.",
        expects="a list of names without commas, such as [br0, br1]",
    ),
    Field(
        name="devices",
        shape="values",
        parse=parsers.device,
        help="Host devices for guests: PCI addresses, USB ids (vendor:product), UUIDs of mediated devices, as "
        "lspci, lsusb or virsh nodedev-list show them. An empty list means none.",
        expects="a list of PCI addresses, USB ids and UUIDs, such as ['0000:03:00.0', '1d6b:0104']",
    ),
    Field(
        name="storage",
        shape="values",
        parse=parsers.storage,
        help="Where the node reaches guests' disks that are not on DRBD: folders, volume groups, devices, pools.",
        expects="a list of paths or pools, such as [/srv/guests, /dev/vg0]",
    ),
    Field(
        name="cpu",
        shape="values",
        parse=parsers.offer,
        help="CPU models and features of the node, by libvirt's names, as far as guests' definitions name them. "
        "A name that no node lists is not counted.",
        expects="a list of models and features, such as [Skylake-Server, aes]",
    ),
    Field(
        name="room",
        parse=parsers.cluster_name,
        help="The server room that the node stands in; on all nodes or on none. Nodes of one server room are "
        "lost together, with their fence devices: checks, status and whatif then cover the loss of each server "
        "room.",
        expects=ROOM_NAME,
    ),
    number_field(
        "id",
        "",
        1,
        HIGHEST_NODE_ID,
        help="The node's id in corosync, which never changes: give it when a node before this one has left. "
        "Default: one more than the node before. Only kvmha cluster setup gives it to a new cluster; pcs does not.",
    ),
)

DEVICE = (
    Field(
        name="host",
        parse=parsers.host,
        required=True,
        help="The host of qnetd: a third machine, at a third place.",
        expects="a host name or an address",
    ),
    choice_field(
        "algorithm",
        ("ffsplit", "lms"),
        default="ffsplit",
        help="ffsplit gives its vote to one half of a split; lms keeps the last node that qnetd sees quorate, and "
        "makes qnetd as important as all nodes but one (corosync-qdevice(8)).",
    ),
    number_field("port", "", 1, 65535, default=5403, help="The TCP port of qnetd."),
    choice_field(
        "tls",
        ("on", "off", "required"),
        default="on",
        help="Whether the nodes use TLS with qnetd. pcs makes the certificates, and supports only on.",
    ),
    number_field(
        "timeout",
        "milliseconds",
        1000,
        300_000,
        default=4000,
        help="Time without an answer after which the device's vote is lost (corosync-qdevice(8)). A failover "
        "waits for qnetd, which gives up a silent node after 1.2 times as long.",
    ),
    number_field(
        "sync_timeout",
        "milliseconds",
        1000,
        600_000,
        default=12_000,
        help="The longest that a change of the membership waits for the vote; fencing waits for it as well.",
    ),
    Field(
        name="tie_breaker",
        default="lowest",
        parse=lambda text: text if text in ("lowest", "highest") else str(parsers.number(1, 99)(text)),
        help="Which half of an even split gets the vote: the one with the lowest or highest node id, or with this id.",
        expects="lowest, highest or the id of a node",
    ),
    Field(
        name="room",
        parse=parsers.cluster_name,
        help="The server room of qnetd's host, if it is that of a node. Default: a third place.",
        expects=ROOM_NAME,
    ),
)

QUORUM = (
    Field(
        name="device",
        shape="fields",
        inner=DEVICE,
        make=QuorumDevice,
        optional=True,
        help="A quorum device: with it, a node of two can tell its own isolation from the death of the other.",
        expects="host and algorithm of a quorum device",
    ),
    flag_field(
        "wait_for_all",
        help="Whether a booting cluster waits until it has seen all nodes once. Two nodes without a quorum device "
        "always do.",
    ),
)

TIMING = (
    number_field(
        "token",
        "milliseconds",
        500,
        60_000,
        # Below half a second a host that is merely busy looks like a dead one.
        help="Time without corosync's token after which a node counts as lost. Default: 1300 with three nodes, "
        "2000 with two.",
    ),
    number_field(
        "consensus",
        "milliseconds",
        60,
        120_000,
        help="How long the others then take to agree on who is left. Default: 1.2 times the token with three "
        "nodes, 0.3 times with two, where nobody has to agree (corosync.conf(5): safe with two).",
    ),
    number_field(
        "join",
        "milliseconds",
        10,
        10_000,
        help="How long corosync waits for the others' answers while they agree. Default: corosync's own, 50.",
    ),
    number_field(
        "knet_ping_interval",
        "milliseconds",
        50,
        60_000,
        help="How often knet checks a link. Default: a fifth of the token.",
    ),
    number_field(
        "knet_ping_timeout",
        "milliseconds",
        50,
        60_000,
        help="Time without an answer after which a link counts as down, and the next one is used. Default: two "
        "fifths of the token.",
    ),
    number_field("knet_pong_count", "", 1, 20, default=2, help="How many answers a link needs to count as up again."),
    number_field(
        "fencing_delay",
        "seconds",
        0,
        60,
        default=FENCING_DELAY_S,
        help="In a pair without a quorum device, the least delay before the preferred node is fenced, so that "
        "the two do not fence each other. The guests' priorities add twice as much.",
    ),
    choice_field(
        "power_on",
        (LATER, AT_ONCE),
        default=LATER,
        help="When a fenced node gets its power back. later: some seconds after its fencing, so that its guests "
        "start elsewhere without waiting for it. at-once: as part of its fencing, as Pacemaker does by "
        "itself; this is always so for a node with a device that has the option pcmk_reboot_action or does "
        "not switch power.",
    ),
    number_field(
        "patience",
        "",
        1,
        20,
        default=1,
        help="Factor for the timeouts of all operations, for hosts that are slow, such as virtual machines "
        "without KVM.",
    ),
)

NETWORK = (
    choice_field(
        "link_mode",
        ("passive", "active", "rr"),
        default="passive",
        help="How corosync uses several links: one at a time, all at once, or in turn. Only with passive does a "
        "slow link not slow down the others.",
    ),
    number_field("mtu", "bytes", 576, 65_536, help="The MTU that every link must carry. Default: knet finds it out."),
    choice_field(
        "crypto_cipher",
        ("aes256", "aes192", "aes128", "none"),
        default="aes256",
        help="The cipher of corosync's traffic.",
    ),
    choice_field(
        "crypto_hash",
        ("sha256", "sha384", "sha512", "sha1", "md5", "none"),
        default="sha256",
        help="The hash that authenticates corosync's traffic.",
    ),
)

SBD = (
    Field(
        name="devices",
        shape="values",
        parse=parsers.device_path,
        default=(),
        help="One or three shared disks for the poison pill, by a path that is the same on every node. None: the "
        "watchdog alone, which needs a real majority (three nodes, or a quorum device).",
        expects="a list of devices, such as [/dev/disk/by-id/wwn-0x5000c500a1b2c3d4]",
    ),
    Field(
        name="watchdog",
        parse=parsers.device_path,
        default="/dev/watchdog",
        help="The watchdog that resets the node. systemd must not use it too.",
        expects="a device, such as /dev/watchdog",
    ),
    Field(
        name="module",
        parse=parsers.module,
        help="The kernel module that drives the watchdog, loaded at boot: iTCO_wdt, ipmi_watchdog, softdog.",
        expects="the name of a kernel module",
    ),
    number_field(
        "watchdog_timeout",
        "seconds",
        2,
        300,
        default=5,
        help="Time without a sign of life after which the watchdog resets the node.",
    ),
    number_field(
        "msgwait",
        "seconds",
        4,
        600,
        help="Time after which a poison pill counts as taken. Default: twice watchdog_timeout.",
    ),
    number_field(
        "stonith_watchdog_timeout",
        "seconds",
        4,
        600,
        help="Without devices: time after which a lost node counts as reset. Default: twice watchdog_timeout.",
    ),
    flag_field(
        "delay_start",
        default=True,
        help="Whether a booting node waits for msgwait before it joins, so that the others have noticed its loss.",
    ),
    number_field("level", "", 1, 9, help="When it is tried. Default: after all devices of the nodes."),
)
