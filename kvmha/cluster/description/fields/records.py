"""The contents of cluster.yaml as values. None means "left out", () means "none"."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kvmha.policy.sites.site import SiteSettings
from kvmha.record import Record
from kvmha.tools.alert_conf import Recipients


class FenceDevice(Record):
    """One fence device of a node: its agent, its options, and its level."""

    agent: str
    options: Mapping[str, str]
    level: int
    name: str | None


class Node(Record):
    """A node; ``addresses`` has one address for each corosync link, in the links' order.

    ``memory`` (MiB) and ``vcpu`` are the capacity for all guests together; ``networks``, ``devices``, ``storage`` and
    ``cpu`` are what the node offers them.
    """

    name: str
    addresses: tuple[str, ...]
    fencing: tuple[FenceDevice, ...]
    migration_address: str | None
    memory: int | None
    vcpu: int | None
    networks: tuple[str, ...] | None
    devices: tuple[str, ...] | None
    storage: tuple[str, ...] | None
    cpu: tuple[str, ...] | None
    room: str | None = None
    """Its server room."""
    id: int | None = None


def count_node_ids(given: Iterable[int | None]) -> list[int]:
    """Return the ids of the nodes in their order; one that is not given follows that of the node before."""
    ids = [0]
    for number in given:
        ids.append(number or ids[-1] + 1)
    return ids[1:]


class QuorumDevice(Record):
    """A quorum device; ``timeout`` and ``sync_timeout`` in milliseconds."""

    host: str
    algorithm: str
    port: int
    tls: str
    timeout: int
    sync_timeout: int
    tie_breaker: str
    room: str | None = None


class Quorum(Record):
    """How the nodes find out whether they are the majority."""

    device: QuorumDevice | None
    wait_for_all: bool | None


class Timing(Record):
    """Times of corosync in milliseconds, and ``fencing_delay`` in seconds.

    A parsed description has all of them except ``join``, where None is corosync's default.
    """

    token: int
    consensus: int
    join: int | None
    knet_ping_interval: int
    knet_ping_timeout: int
    knet_pong_count: int
    fencing_delay: int
    power_on: str
    patience: int


class Network(Record):
    """How corosync uses its links; ``mtu`` None leaves it to knet's own discovery."""

    link_mode: str
    mtu: int | None
    crypto_cipher: str
    crypto_hash: str


class Sbd(Record):
    """Fencing by poison pill (with ``devices``) or by the watchdog alone (without); times in seconds."""

    devices: tuple[str, ...]
    watchdog: str
    module: str | None
    watchdog_timeout: int
    msgwait: int | None
    stonith_watchdog_timeout: int | None
    delay_start: bool
    level: int | None


class Migration(Record):
    """How guests migrate: ``bandwidth`` of the network in MiB/s, ``limit`` guests at a time."""

    transport: str
    suffix: str
    bandwidth: int
    limit: int
    given_up: str


class Replication(Record):
    """What all DRBD resources have in common.

    ``ping_timeout`` and ``timeout`` are tenths of seconds and ``ping_interval`` seconds, as in drbd.conf(5).
    """

    version: str
    protocol: str
    link: int
    fencing: str
    on_io_error: str
    ping_interval: int
    ping_timeout: int
    timeout: int
    max_rate: int
    min_rate: int
    verify_algorithm: str
    primary: str | None = None


class DrbdResource(Record):
    """A replicated disk; ``nodes`` have a replica each, ``diskless`` nodes only vote."""

    name: str
    minor: int
    disk: str
    port: int
    nodes: tuple[str, ...]
    diskless: tuple[str, ...]
    options: Mapping[str, str]
    metadata: str | None = None


class Pool(Record):
    """Where disks of guests are made: one of ``drbd``, ``folder`` and ``rbd`` is given."""

    name: str
    drbd: str | None = None
    ports: str | None = None
    nodes: tuple[str, ...] = ()
    diskless: tuple[str, ...] = ()
    folder: str | None = None
    rbd: str | None = None
    user: str | None = None
    device: str | None = None
    devices: Mapping[str, str] = {}

    def find_device(self, node: str) -> str:
        """Return the device of which a node's thin pool is made; empty if none is named."""
        return self.devices.get(node) or self.devices.get(node.partition(".")[0]) or self.device or ""

    @property
    def kind(self) -> str:
        """Which of the three is given."""
        return "drbd" if self.drbd else "rbd" if self.rbd else "folder"


class Service(Record):
    """How a guest's service is checked; ``probe`` is a tcp:// or http:// address or the path of a command."""

    probe: str
    interval: int
    timeout: int


class GuestBackup(Record):
    """What is different in a guest's backups; ``without`` names disks that are left out."""

    every: str | None
    freeze: bool
    without: tuple[str, ...]


class Guest(Record):
    """A guest as a resource; ``memory`` MiB, ``downtime_limit`` ms, ``dirty_rate`` MiB/s, other times seconds."""

    name: str
    config: str | None
    """None for a guest whose definition the cluster keeps."""
    definition: str | None
    """The file from which the cluster gets it."""
    memory: int | None
    vcpu: int | None
    priority: int | None
    prefers: str | None
    nodes: tuple[str, ...]
    apart_from: tuple[str, ...]
    never_with: tuple[str, ...]
    after: tuple[str, ...]
    disks: tuple[str, ...]
    migrate: bool
    downtime_limit: int | None
    recovery_limit: int | None
    boot_time: int | None
    shutdown_time: int
    lock_time: int | None
    dirty_rate: int | None
    service: Service | None
    ticket: str | None
    options: Mapping[str, str]
    backup: GuestBackup | None = None
    on_shutdown: str | None = None
    limits: Mapping[str, str] | None = None


class FloatingIP(Record):
    """A floating address; it prefers a node, follows a guest, or may run anywhere."""

    name: str
    ip: str
    cidr_netmask: int
    nic: str
    prefers: str | None
    follows: str | None
    nodes: tuple[str, ...]
    ticket: str | None
    options: Mapping[str, str]


class Alert(Record):
    """A program that Pacemaker calls on events; ``timeout`` in seconds."""

    name: str
    path: str
    recipients: tuple[str, ...]
    options: Mapping[str, str]
    timeout: int


class Site(Record):
    """One of the clusters that share tickets; ``address`` is the floating address of its booth."""

    name: str
    address: str


class Ticket(Record):
    """A ticket, which one site holds at a time; times in seconds."""

    name: str
    expire: int
    acquire_after: int
    timeout: int
    retries: int
    loss_policy: str


class Booth(Record):
    """The second site: who the sites and arbitrators are, and which one this cluster is."""

    here: str
    nic: str
    cidr_netmask: int
    sites: tuple[Site, ...]
    arbitrators: tuple[str, ...]
    tickets: tuple[Ticket, ...]
    port: int


class Hosts(Record):
    """Settings of every node beside the cluster's own; ``hugepages`` of 2 MiB, ``panic`` in seconds."""

    time_servers: tuple[str, ...]
    hugepages: int | None
    panic: int
    firewall: bool
    metrics_from: tuple[str, ...]
    power_button: str


class Retention(Record):
    """How many hours, days, weeks, months and years have a backup that is kept, and which others are."""

    within: str
    by_hand: int
    hourly: int | None
    daily: int
    weekly: int
    monthly: int
    yearly: int


class Backup(Record):
    """Where backups go, and how often; times as they are written, such as 24h."""

    repository: str
    offsite: str | None
    password_file: str
    environment_file: str | None
    every: str
    keep: Retention
    append_only: tuple[str, ...]
    prove: str
    window: str | None


class Snapshots(Record):
    """Local snapshots of the guests' disks."""

    every: str
    keep: int
    images: bool = False


class Power(Record):
    """The UPS of the nodes."""

    ups: str | None
    nodes: Mapping[str, str]
    login: Mapping[str, str]
    warning_time: int | None


class NewGuests(Record):
    """The processor and the machine type of guests that are created or imported; None is what all nodes have."""

    cpu: str | None = None
    machine: str | None = None


class ClusterDescription(Record):
    """The whole cluster.yaml."""

    cluster: str
    nodes: tuple[Node, ...]
    quorum: Quorum
    timing: Timing
    network: Network
    sbd: Sbd | None
    properties: Mapping[str, str]
    resource_defaults: Mapping[str, str]
    migration: Migration
    replication: Replication
    drbd: tuple[DrbdResource, ...]
    guests: tuple[Guest, ...]
    floating_ips: tuple[FloatingIP, ...]
    notify: Recipients | None = None
    alerts: tuple[Alert, ...]
    booth: Booth | None
    hosts: Hosts
    backup: Backup | None = None
    snapshots: Snapshots | None = None
    pools: tuple[Pool, ...] = ()
    site: SiteSettings | None = None
    power: Power | None = None
    new_guests: NewGuests | None = None

    @property
    def node_ids(self) -> dict[str, int]:
        """Return each node's id in corosync, by its name."""
        return dict(zip((node.name for node in self.nodes), count_node_ids(node.id for node in self.nodes)))

    @property
    def ups_by_node(self) -> dict[str, str]:
        """Return each node's UPS; none without the section power."""
        power = self.power
        return {node.name: power.nodes.get(node.name) or power.ups or "" for node in self.nodes} if power else {}

    @property
    def uses_drbd(self) -> bool:
        """Tell whether there are DRBD resources, or a pool for them."""
        return bool(self.drbd) or any(pool.drbd for pool in self.pools)
