"""What a lab consists of: names, addresses and paths, worked out from its name and size before anything is made.

All labs use the same addresses, since each has network namespaces of its own. The plan is the first file that a lab
writes and the last one that it removes: with it, whatever was made can be found and undone.
"""

from __future__ import annotations

import os

from kvmha.errors import UserError
from kvmha.policy.values.formats import format_list
from kvmha.record import Record

SUITES = ("bookworm", "trixie", "forky")
CONTAINER = "container"
UML = "uml"
VAGRANT = "vagrant"
KERNELS = (CONTAINER, UML, VAGRANT)
DISK = "disk"
DISKLESS = "diskless"
SBD = ("", DISK, DISKLESS)
REDFISH_FIRST = "redfish"
STRIPS_ALONE = "strips"
RACKS = ("", REDFISH_FIRST, STRIPS_ALONE)
STRIPS = {"a": "10.77.9.31", "b": "10.77.9.32"}
OUTLETS = (1, 2, 3, 4)
"""The power strips of a rack with their addresses, and the outlets of each. A node has the outlet of its number."""

SIZES = (2, 3)
LINKS = (0, 1)
MOST_GUESTS = 3
REPLICATED_GUESTS = 1
"""One processor that emulates another has enough to do with one, and the nodes have one data disk each."""

QUORUM_DEVICE = "q1"
QUORUM_NUMBER = 9
"""The machine of the quorum device, and what its addresses end with beside 20 (the same in vagrant/Vagrantfile)."""

NFS_SERVER = "nfs"
NFS_NUMBER = 8
# The NFS server, what its addresses end with beside 10, and where the nodes have its exports.
SHARED = "/srv/shared"
SQUASHED = "/srv/squashed"

DOMAIN = "lab.example"

MACHINE_PREFIX = "kvmha-"
"""What libvirt calls the machines and networks of Vagrant begins with it (the same stands in vagrant/Vagrantfile)."""

STATE = "/var/lib/kvmha/lab"
CACHE = "/var/cache/kvmha/lab"

MARK = "KVMHA_LAB"
"""In the environment of every process that a lab starts on the machine itself: the folder of the lab."""

BMC_USER = "kvmha"
BMC_PASSWORD = "kvmha"
COMMUNITY = "kvmha"
HACLUSTER_PASSWORD = "kvmha-lab"
"""These guard nothing: they are reachable only from inside the lab's own namespaces."""


class LabError(UserError):
    """A lab cannot be made, found or changed as asked; one sentence."""


class NodePlan(Record):
    """A node: its namespace, its folder, and its addresses on the links, on the management network and of its BMC."""

    name: str
    number: int
    netns: str
    folder: str
    addresses: tuple[str, ...]
    management: str
    bmc: str


class GuestPlan(Record):
    """A guest: identity, address on link 0, and the node that it prefers."""

    name: str
    uuid: str
    mac: str
    address: str
    prefers: str
    image: str = ""
    """Its disk on the NFS server, if it has one."""
    is_uefi: bool = False
    """It boots by UEFI, and has a TPM."""
    cores: int = 1


class LabPlan(Record):
    """A lab; ``folder`` holds all its files, ``netns`` its bridges."""

    name: str
    suite: str
    folder: str
    netns: str
    nodes: tuple[NodePlan, ...]
    guests: tuple[GuestPlan, ...]
    floating_ip: str
    watch_address: str
    sbd: str = ""
    """How nodes fence themselves beside their BMCs: by a shared "disk", or "diskless"; or not at all."""
    quorum_device: bool = False
    """Whether one more machine, q1, gives one half of a split its vote."""
    kernel: str = CONTAINER
    """What the nodes run on: the machine's kernel, or one each of their own (User Mode Linux, virtual machines)."""
    domain: str = ""
    """What follows a node's name in its host name; the cluster's names are always short."""
    servers: tuple[NodePlan, ...] = ()
    """Machines outside of the cluster, without a BMC: the NFS server."""
    drbd_modules: str = ""
    """A folder with the modules of DRBD 9 for the nodes' kernel; empty for the kernel's own 8.4."""
    token_ms: int = 0
    """Corosync's token among containers; 0 for that of the templates."""
    rack: str = ""
    """With Redfish controllers and two power strips, what fences: "redfish" and then the strips, or "strips" alone."""

    @property
    def machines(self) -> tuple[NodePlan, ...]:
        """The servers and the nodes, in the order in which they boot."""
        return (*self.servers, *self.nodes)

    def host_name(self, node: NodePlan) -> str:
        """Return what ``uname -n`` says in a node."""
        return f"{node.name}.{self.domain}" if self.domain else node.name

    def pause_after(self, question_s: float) -> float:
        """Return the seconds until a node is asked again. A slow node needs its processor for what is waited for."""
        if self.kernel == VAGRANT:
            return min(max(0.3, 5 * question_s), 20.0)
        return min(max(0.3, 2 * question_s), 3.0)

    @property
    def has_kernels(self) -> bool:
        """Tell whether every node has a kernel of its own, and with it DRBD."""
        return self.kernel != CONTAINER

    def with_cores(self, cores: int) -> LabPlan:
        """Return the plan with guests of so many cores."""
        return self.replace(guests=tuple(guest.replace(cores=cores) for guest in self.guests))

    def node(self, name: str) -> NodePlan:
        """Return the node or server of that name. Raises LabError."""
        for node in self.machines:
            if node.name == name:
                return node
        names = ", ".join(node.name for node in self.machines)
        raise LabError(f"no such node: {name} (nodes: {names})")

    def guest(self, name: str) -> GuestPlan:
        """Return the guest of that name. Raises LabError."""
        for guest in self.guests:
            if guest.name == name:
                return guest
        names = ", ".join(guest.name for guest in self.guests)
        raise LabError(f"no such guest: {name} (guests: {names})")


def state_folder() -> str:
    """Return the folder that holds the folders of all labs."""
    return os.environ.get("KVMHA_LAB_STATE", STATE).rstrip("/")


def cache_folder() -> str:
    """Return the folder that holds the images."""
    return os.environ.get("KVMHA_LAB_CACHE", CACHE).rstrip("/")


def name_error(name: str) -> str | None:
    """Tell why a lab cannot be called so, or return None.

    The names of namespaces are made of it, and n1 of a lab "a" must not get the namespace of a lab "a-n1".
    """
    import re

    if not re.fullmatch(r"[a-z][a-z0-9-]{0,19}", name) or name.endswith("-"):
        return "expected 1 to 20 lower-case letters, digits and inner dashes, a letter first"
    if re.search(r"-n[0-9]+$", name):
        return "it must not end like a node's name"
    return None


def make_plan(
    name: str,
    *,
    nodes: int = 3,
    suite: str = "bookworm",
    kernel: str = CONTAINER,
    sbd: str = "",
    quorum_device: bool = False,
    nfs: bool = False,
    short_names: bool = False,
    state: str | None = None,
    drbd_modules: str = "",
    rack: str = "",
) -> LabPlan:
    """Return the plan of a lab. Raises LabError for a name, a size, a suite, a kernel or sbd that no lab can have."""
    reason = name_error(name)
    if reason:
        raise LabError(f"--name: invalid name: {name!r} ({reason})")
    if nodes not in SIZES:
        raise LabError(f"--nodes: invalid number: {nodes} (expected 2 or 3)")
    if suite not in SUITES:
        raise LabError(f"--suite: unknown release: {suite!r} (expected {format_list(SUITES, 'or')})")
    if kernel not in KERNELS:
        raise LabError(f"--kernel: unknown kind: {kernel!r} (expected {format_list(KERNELS, 'or')})")
    if sbd not in SBD:
        raise LabError(f"--sbd: unknown kind: {sbd!r} (expected {DISK} or {DISKLESS})")
    if rack not in RACKS:
        raise LabError(f"--rack: unknown kind: {rack!r} (expected {REDFISH_FIRST} or {STRIPS_ALONE})")
    if rack and kernel != CONTAINER:
        raise LabError(f"--rack: needs --kernel {CONTAINER}")
    if quorum_device and (kernel != VAGRANT or nodes != min(SIZES)):
        raise LabError(f"--quorum-device: needs two nodes and --kernel {VAGRANT}")
    if nfs and kernel != UML:
        raise LabError(f"--nfs: needs --kernel {UML}")
    if drbd_modules and kernel != UML:
        raise LabError(f"--drbd-module: needs --kernel {UML}")
    if sbd and kernel != VAGRANT:
        raise LabError(f"--sbd: needs --kernel {VAGRANT}")
    if sbd == DISKLESS and nodes == min(SIZES) and not quorum_device:
        raise LabError(
            f"--sbd: without a disk, neither of two nodes is reset when they lose each other (use --sbd {DISK}, "
            "--quorum-device or --nodes 3)"
        )
    guests = MOST_GUESTS if kernel == CONTAINER else REPLICATED_GUESTS
    folder = f"{state or state_folder()}/{name}"
    node_plans = tuple(_node(name, number, folder) for number in range(1, nodes + 1))
    guest_plans = [_guest(name, number, node_plans) for number in range(1, guests + 1)]
    if nfs:
        guest = _guest(name, guests + 1, node_plans)
        guest_plans = [
            guest_plans[0].replace(is_uefi=True),
            guest.replace(image=f"{SHARED}/{guest.name}.img", prefers=guest_plans[0].prefers),
        ]
    server = _node(name, NFS_NUMBER, folder).replace(name=NFS_SERVER, folder=f"{folder}/{NFS_SERVER}")
    return LabPlan(
        name=name,
        suite=suite,
        folder=folder,
        netns=f"kvmha-{name}",
        nodes=node_plans,
        guests=tuple(guest_plans),
        floating_ip="10.77.0.100",
        watch_address="10.77.0.1",
        sbd=sbd,
        quorum_device=quorum_device,
        kernel=kernel,
        domain="" if short_names else DOMAIN,
        servers=(server,) if nfs else (),
        drbd_modules=drbd_modules and os.path.abspath(drbd_modules),
        rack=rack,
    )


def _node(lab: str, number: int, folder: str) -> NodePlan:
    return NodePlan(
        name=f"n{number}",
        number=number,
        netns=f"kvmha-{lab}-n{number}",
        folder=f"{folder}/n{number}",
        addresses=tuple(f"10.77.{link}.{10 + number}" for link in LINKS),
        management=f"10.77.9.{20 + number}",
        bmc=f"10.77.9.{10 + number}",
    )


def _guest(lab: str, number: int, nodes: tuple[NodePlan, ...]) -> GuestPlan:
    import uuid

    name = f"web{number}"
    return GuestPlan(
        name=name,
        uuid=str(uuid.uuid5(uuid.NAMESPACE_URL, f"kvmha:lab:{lab}:{name}")),
        mac=f"52:54:00:6b:00:{50 + number:02x}",
        address=f"10.77.0.{50 + number}",
        prefers=nodes[(number - 1) % len(nodes)].name,
    )
