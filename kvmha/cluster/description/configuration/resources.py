"""Disks, guests and addresses as resources, with their places and operations."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.cluster.description.configuration.parts import Constraint, Part
from kvmha.cluster.description.configuration.settings import (
    APART,
    MOST_STICKINESS_ON_DISKS,
    PREFERENCE,
    PREFERENCE_OF_AVOIDED,
    PRIORITY,
    STICKINESS,
    STICKINESS_NAME,
)
from kvmha.cluster.description.fields import Booth, ClusterDescription, DrbdResource, FloatingIP, Guest, Node
from kvmha.cluster.description.resource_ids import drbd_clone_id, drbd_device_id
from kvmha.policy import timing
from kvmha.policy.cluster.cluster_snapshot import UNCOUNTED
from kvmha.policy.guests import start_checks
from kvmha.policy.guests.guest_state import WAIT_META
from kvmha.policy.guests.service_check import MONITOR_SLACK_S
from kvmha.policy.guests.start_order import start_waves
from kvmha.policy.networks.network_links import split_zone
from kvmha.tools.pacemaker.agent_names import ADDRESS_AGENT, DRBD_AGENT, GUEST_AGENT
from kvmha.tools.pacemaker.cib import (
    Colocation,
    Expression,
    Location,
    Operation,
    Order,
    Resource,
    ResourceSet,
    Rule,
    Ticket,
)
from kvmha.tools.pacemaker.cib.guest_order import order_id, stop_order_id

AGENTS_BOOT_TIMEOUT_S = 300
"""The default of the parameter boot_timeout."""

MONITOR_INTERVAL = "10s"

UNLOCKED_FIRST = "guests-without-locks-first"

FOLLOWER_META = {"critical": "false"}
"""Of an address that follows a guest: where it fails it stops, and does not take the running guest to another node.

That is the default of influence in its colocations, which crmsh cannot write and schemas before 3.7 do not have.
"""


def operation(name: str, timeout: int, interval: str = "0s", **options: str) -> Operation:
    """Return an operation with a timeout in seconds."""
    return Operation(name=name, interval=interval, timeout=f"{timeout}s", options=options)


def drbd_parts(description: ClusterDescription) -> Iterator[Part]:
    """Yield the device of each DRBD resource, which is up on all its nodes. Its guest promotes it."""
    for disk in description.drbd:
        yield _drbd_device_part(disk, description)


def _drbd_device_part(disk: DrbdResource, description: ClusterDescription) -> Part:
    device = drbd_device_id(disk.name)
    clone = drbd_clone_id(disk.name)
    node_names = [node.name for node in description.nodes]
    places = [*(disk.nodes or node_names), *disk.diskless]
    times = _drbd_timeouts(description)
    primitive = Resource(
        id=device,
        agent=DRBD_AGENT,
        params={"drbd_resource": disk.name, **disk.options},
        operations=(
            operation("start", times.start),
            operation("stop", times.stop),
            operation("notify", times.notify),
            operation("monitor", times.monitor, MONITOR_INTERVAL),
        ),
    )
    # No notify: after a fencing, Pacemaker would notify every replica before it plans again and starts a guest.
    meta = {"interleave": "true", "clone-max": str(len(places))}
    copies = Resource(id=clone, kind="clone", meta=meta)
    bans = _node_bans(clone, [node for node in node_names if node not in places])
    return Part(title=f"DRBD resource {disk.name}", primitive=primitive, clone=copies, constraints=bans)


def _replica_rules(guest: str, disk: str) -> Iterator[Location]:
    """Yield the rules that keep a guest to current replicas; the device's agent writes how good its replica is."""
    attribute = f"{PROMOTION_SCORE_PREFIX}{disk}"
    yield _attribute_rule(f"{guest}-on-{disk}-score", guest, "defined", attribute)
    yield _attribute_rule(f"{guest}-on-{disk}-known", guest, "not_defined", attribute, score="-INFINITY")


def _attribute_rule(name: str, resource: str, operation: str, attribute: str, score: str = "") -> Location:
    """Return a score, by default the value of the attribute, for nodes whose attribute is defined or not defined."""
    expression = Expression(kind="expression", attributes={"operation": operation, "attribute": attribute})
    rule = Rule(
        id=f"{name}-rule",
        join="and",
        score=score,
        score_attribute="" if score else attribute,
        expressions=(expression,),
    )
    return Location(id=name, resource=resource, rules=(rule,))


def _start_order(name: str, first: str, then: str) -> Order:
    return Order(id=name, first=first, first_action="start", then=then, then_action="start")


def _drbd_timeouts(description: ClusterDescription) -> timing.DrbdTimeouts:
    replication = description.replication
    return timing.drbd_timeouts(
        ping_interval_s=replication.ping_interval,
        ping_timeout_ds=replication.ping_timeout,
        timeout_ds=replication.timeout,
    )


def guest_parts(description: ClusterDescription) -> Iterator[Part]:
    """Yield the guests; what keeps two of them apart, or in order, comes with the later one."""
    declared: set[str] = set()
    waiting: list[tuple[str, Constraint]] = []
    avoided = Counter(other for guest in description.guests for other in guest.apart_from)
    unlocked_first = unlocked_guests_first(description)
    for guest in description.guests:
        declared.add(guest.name)
        waiting += [(colocation.with_resource, colocation) for colocation in _apart_constraints(guest)]
        waiting += [(other, order) for other in guest.after for order in _after_constraints(guest.name, other)]
        ready = [constraint for other, constraint in waiting if other in declared]
        waiting = [(other, constraint) for other, constraint in waiting if other not in declared]
        constraints = (
            *_node_constraints(guest, description),
            *_base_score(guest, avoided),
            *disk_constraints(guest),
            *_ticket_constraints(guest.name, guest.ticket, description),
            *ready,
            *([unlocked_first] if unlocked_first and guest is description.guests[-1] else ()),
        )
        yield Part(title=f"guest {guest.name}", primitive=_guest_primitive(guest, description), constraints=constraints)


def unlocked_guests_first(description: ClusterDescription) -> Order | None:
    """Return the constraint that starts guests which wait for no locks before those that may, if there are both.

    The promotion of DRBD ends Pacemaker's transition, and the next one begins when all starts under way have ended: a
    guest on DRBD would wait for the lease of another one's NFS server (seen with 2.1.5).
    """
    late = {guest.name for guest in description.guests if allowed_lock_s(guest)}
    # A guest that comes after one of them cannot also come before it.
    after = {guest.name: guest.after for guest in description.guests}
    for wave in start_waves(after):
        late |= {name for name in wave if late.intersection(after[name])}
    waiting = tuple(guest.name for guest in description.guests if guest.name in late)
    others = tuple(guest.name for guest in description.guests if guest.name not in waiting)
    if not waiting or not others:
        return None
    return order_starts(UNLOCKED_FIRST, others, waiting)


def order_starts(name: str, first: tuple[str, ...], then: tuple[str, ...]) -> Order:
    """Return an optional order of the starts of two sets; those in one set do not wait for each other."""
    sets = (
        ResourceSet(id=f"{name}-{number}", resources=resources, action="start", sequential="false")
        for number, resources in enumerate((first, then), 1)
    )
    return Order(id=name, kind="Optional", symmetrical="false", sets=tuple(sets))


def _guest_primitive(guest: Guest, description: ClusterDescription) -> Resource:
    times = timing.least_guest_timeouts(
        memory_mib=guest.memory,
        bandwidth_mib_s=description.migration.bandwidth,
        dirty_mib_s=guest.dirty_rate,
        shutdown_s=guest.shutdown_time,
        drbd=bool(guest.disks),
        at_once=description.migration.limit,
        lock_s=allowed_lock_s(guest),
    ).round_up()
    waits = {"description": WAIT_META} if guest.after else {}
    promotion_s = _drbd_timeouts(description).promote if guest.disks else 0
    operations = [
        operation("start", times.start + promotion_s, **waits),
        operation("stop", times.stop),
        operation("migrate_to", times.migrate_to).replace(on_fail=_migrate_to_on_fail(guest, description)),
        operation("migrate_from", times.migrate_from),
        operation("monitor", times.monitor, MONITOR_INTERVAL),
    ]
    if guest.service:
        # Pacemaker tells the monitors of a resource apart by their intervals.
        is_taken = f"{guest.service.interval}s" == MONITOR_INTERVAL
        interval = f"{guest.service.interval + is_taken}s"
        # The agent takes the service's timeout from that of the monitor.
        operations.append(operation("monitor", guest.service.timeout + MONITOR_SLACK_S, interval, OCF_CHECK_LEVEL="20"))
    # Fence devices have the priority 0: where things queue up, the guests of a lost node come before them.
    priority = PRIORITY if guest.priority is None else guest.priority
    return Resource(
        id=guest.name,
        agent=GUEST_AGENT,
        params=guest_params(guest, description),
        operations=tuple(operations),
        meta={
            "allow-migrate": "true" if guest.migrate else "false",
            "priority": str(priority),
            **_stickiness(guest, description),
        },
        utilization=utilization(guest.memory, guest.vcpu),
    )


def allowed_lock_s(guest: Guest) -> int:
    """Return how long a guest's start may wait for the locks of a lost node."""
    return guest.lock_time if guest.lock_time is not None else 0 if guest.disks else start_checks.NFS_LEASE_S


def _stickiness(guest: Guest, description: ClusterDescription) -> dict[str, str]:
    """Return the stickiness of a guest that is kept apart from others: more than all their scores together.

    Where placement counts sizes, what starts on a node waits for whatever leaves that node. If a running guest made way
    for one of a lost node, that one would wait for a whole migration. A stickiness from resource_defaults stays.
    """
    if not guest.apart_from or STICKINESS_NAME in description.resource_defaults:
        return {}
    wanted = APART * len(guest.apart_from) + STICKINESS
    return {STICKINESS_NAME: str(min(wanted, MOST_STICKINESS_ON_DISKS) if guest.disks else wanted)}


def _migrate_to_on_fail(guest: Guest, description: ClusterDescription) -> str:
    """Return on-fail of migrate_to; empty for Pacemaker's default, a stop on both nodes and a start."""
    return "block" if guest.migrate and description.migration.given_up == "stay" else ""


def guest_params(guest: Guest, description: ClusterDescription) -> dict[str, str]:
    """Return the agent's parameters: from the guest's fields, overridden by its options."""
    params = {"config": guest.config} if guest.config else {"domain": guest.name, "definition": "cluster"}
    if description.migration.transport:
        params["migration_transport"] = description.migration.transport
    if guest.options.get("migration_transport", description.migration.transport) == "tls":
        # The transport carries only the commands.
        params["migration_tls"] = "true"
    if description.nodes[0].migration_address:
        params["migration_network_suffix"] = description.migration.suffix
    if guest.downtime_limit is not None:
        params["migration_downtime"] = str(guest.downtime_limit)
    if guest.on_shutdown is not None:
        params["on_shutdown"] = guest.on_shutdown
    if guest.service:
        params["monitor_scripts" if guest.service.probe.startswith("/") else "service_probe"] = guest.service.probe
        if 2 * (guest.boot_time or 0) > AGENTS_BOOT_TIMEOUT_S:
            params["boot_timeout"] = str(2 * (guest.boot_time or 0))
    params.update(guest.options)
    if guest.disks:
        # Options can name more, and take none away.
        params["drbd_resources"] = " ".join(sorted({*guest.disks, *params.get("drbd_resources", "").split()}))
    return params


def utilization(memory: int | None, vcpu: int | None) -> dict[str, str]:
    """Return the utilization or capacity, under the names that VirtualDomain's autoset parameters write as well."""
    values = {"hv_memory": memory, "cpu": vcpu}
    return {name: str(value) for name, value in values.items() if value is not None}


def node_utilization(node: Node, *, is_counted: bool) -> dict[str, str]:
    """Return the capacity of a node; ``is_counted`` if the cluster's placement uses it.

    ocf:heartbeat:VirtualDomain writes three attributes into each guest at every monitor, and a guest stops for good
    where no node offers one of them. Its host_memory is the memory that hv_memory counts already.
    """
    values = utilization(node.memory, node.vcpu)
    if is_counted:
        return {name: values.get(name, str(UNCOUNTED)) for name in ("hv_memory", "cpu", "host_memory")}
    return values


def disk_constraints(guest: Guest) -> Iterator[Constraint]:
    """Yield what ties a guest to its DRBD disks."""
    for disk in guest.disks:
        yield from _held_disk_constraints(guest.name, disk)


def _held_disk_constraints(guest: str, disk: str) -> Iterator[Constraint]:
    """Yield what ties a guest to a disk that it holds.

    Without the order of the stops, Pacemaker stops a replica below a guest that it cannot stop, such as one whose
    migration has failed, and so has the node fenced. That order has to stand before the symmetrical one: of two between
    the same actions only the first counts (seen with 2.1.5; order_actions in 3.0.0). Its id sorts first too, as
    crmsh saves a configuration by ids.
    """
    clone = drbd_clone_id(disk)
    yield Colocation(id=f"{guest}-with-{clone}", resource=guest, with_resource=clone, score="INFINITY")
    yield Order(
        id=f"{clone}-stops-after-{guest}",
        first=guest,
        first_action="stop",
        then=clone,
        then_action="stop",
        symmetrical="false",
    )
    yield _start_order(f"{clone}-then-{guest}", first=clone, then=guest)
    yield from _replica_rules(guest, disk)


def _base_score(guest: Guest, avoided: Mapping[str, int]) -> Iterator[Location]:
    """Yield a score for all nodes that outweighs the scores against nodes with guests that it is kept apart from.

    Pacemaker starts nothing where the sum is below zero. It gives up a finite preference only if no other node is
    allowed, and a node that is allowed but full counts as one: the guest would stay down although there is room (seen
    with 2.1.5).

    A guest that others are kept apart from has it as well: it is placed first, where the others would mind least. For
    that Pacemaker adds a part of their scores to its own, and ignores them all if no node stays above zero: it would
    start on the node of such a guest although another one is empty (seen with 2.1.5 and 3.0.0).
    """
    count = len(guest.apart_from) + avoided.get(guest.name, 0)
    if count:
        score = str(APART * (count + 1))
        yield _attribute_rule(f"{guest.name}-anywhere", guest.name, "defined", "#uname", score=score)


def _apart_constraints(guest: Guest) -> Iterator[Colocation]:
    for others, score in ((guest.apart_from, f"-{APART}"), (guest.never_with, "-INFINITY")):
        for other in others:
            yield Colocation(
                id=f"{guest.name}-apart-from-{other}", resource=guest.name, with_resource=other, score=score
            )


def _after_constraints(guest: str, other: str) -> tuple[Order, Order]:
    """Return optional orders: a mandatory one would restart the guest whenever the other one fails.

    The starts have no order. The agent waits, for a limited time; Pacemaker would wait for every attempt that fails.
    """
    order = Order(id="", first_action="stop", kind="Optional", symmetrical="false")
    return (
        order.replace(id=order_id(guest, other), first=other, then=guest, then_action="start"),
        order.replace(id=stop_order_id(guest, other), first=guest, then=other, then_action="stop"),
    )


def floating_ip_parts(description: ClusterDescription) -> Iterator[Part]:
    """Yield the floating addresses."""
    for floating in description.floating_ips:
        params = {
            "ip": split_zone(floating.ip)[0],
            "cidr_netmask": str(floating.cidr_netmask),
            "nic": floating.nic,
            **floating.options,
        }
        primitive = _floating_ip_primitive(floating.name, params)
        follows: tuple[Constraint, ...] = ()
        if floating.follows is not None:
            name = floating.name
            guest = floating.follows
            primitive = primitive.replace(meta=FOLLOWER_META)
            follows = (follower_colocation(name, guest), _start_order(f"{guest}-then-{name}", first=guest, then=name))
        constraints = (
            *_node_constraints(floating, description),
            *follows,
            *_ticket_constraints(floating.name, floating.ticket, description),
        )
        yield Part(title=f"floating IP {floating.name}", primitive=primitive, constraints=constraints)


def follower_colocation(address: str, guest: str) -> Colocation:
    """Return what keeps an address on the node of its guest."""
    return Colocation(id=f"{address}-with-{guest}", resource=address, with_resource=guest, score="INFINITY")


def _floating_ip_primitive(name: str, params: dict[str, str]) -> Resource:
    operations = (operation("start", 20), operation("stop", 20), operation("monitor", 20, MONITOR_INTERVAL))
    return Resource(id=name, agent=ADDRESS_AGENT, params=params, operations=operations)


def booth_parts(booth: Booth) -> tuple[Part, ...]:
    """Return booth and the address under which the other sites reach it."""
    own_site = next(site for site in booth.sites if site.name == booth.here)
    params = {"ip": own_site.address, "cidr_netmask": str(booth.cidr_netmask), "nic": booth.nic}
    operations = (operation("start", 20), operation("stop", 100), operation("monitor", 20, MONITOR_INTERVAL))
    daemon = Resource(
        id="booth", agent="ocf:pacemaker:booth-site", params={"config": "/etc/booth/booth.conf"}, operations=operations
    )
    constraints = (
        Colocation(id="booth-with-booth-ip", resource="booth", with_resource="booth-ip", score="INFINITY"),
        _start_order("booth-ip-then-booth", first="booth-ip", then="booth"),
    )
    return (
        Part(title="address of booth", primitive=_floating_ip_primitive("booth-ip", params)),
        Part(title="booth", primitive=daemon, constraints=constraints),
    )


def _node_constraints(item: Guest | FloatingIP, description: ClusterDescription) -> Iterator[Constraint]:
    node_names = [node.name for node in description.nodes]
    if item.prefers is not None:
        is_avoided = any(item.name in guest.apart_from for guest in description.guests)
        score = str(PREFERENCE_OF_AVOIDED if is_avoided else PREFERENCE)
        yield Location(id=f"{item.name}-prefers-{item.prefers}", resource=item.name, node=item.prefers, score=score)
    if item.nodes:
        yield from _node_bans(item.name, [node for node in node_names if node not in item.nodes])


def _node_bans(resource: str, nodes: Iterable[str]) -> tuple[Location, ...]:
    return tuple(
        Location(id=f"{resource}-not-on-{node}", resource=resource, node=node, score="-INFINITY") for node in nodes
    )


def _ticket_constraints(resource: str, name: str | None, description: ClusterDescription) -> Iterator[Constraint]:
    """Yield that a resource needs the ticket, and a booth on any node.

    Only booth takes an expired ticket out of the CIB, and does so at its start. A mandatory order would restart the
    resource whenever booth moves.
    """
    if description.booth:
        for ticket in description.booth.tickets:
            if ticket.name == name:
                yield Ticket(
                    id=f"{resource}-with-{name}", resource=resource, ticket=name, loss_policy=ticket.loss_policy
                )
                yield Colocation(
                    id=f"{resource}-needs-booth",
                    resource=resource,
                    with_resource="booth",
                    score="INFINITY",
                    node_attribute="#kind",
                )
                order = _start_order(f"booth-then-{resource}", first="booth", then=resource)
                yield order.replace(kind="Optional", symmetrical="false")
