"""The parameters of a live migration: check them, and turn them into libvirt's."""

from __future__ import annotations

from kvmha.policy import migration_convergence
from kvmha.tools.libvirt import Migration, migration_uri, virsh_options

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Protocol

    from kvmha.host import Host

    class HasParameters(Protocol):
        """The agent of a guest, or a command that has read the guest's parameters from the CIB."""

        host: Host

        def param(self, name: str) -> Any:
            """Return a parameter's value, as ``Agent.param`` does."""


RESERVE_S = 15.0
"""Seconds of migrate_to that are kept to abort the migration and see the guest run here again."""


def parameter_errors(agent: HasParameters) -> list[str]:
    """Return error messages about the parameters of a migration."""
    errors = []
    for name in ("migration_user", "migration_network_suffix"):
        reason = migration_uri.host_part_error(agent.param(name))
        if reason:
            errors.append(f'{name}="{agent.param(name)}" {reason}')
    if agent.param("migration_user") and agent.param("migration_transport") != "ssh" and not agent.param("remoteuri"):
        errors.append(f'migration_user="{agent.param("migration_user")}" needs migration_transport=ssh')
    for name, why_not in (
        ("remoteuri", migration_uri.remote_uri_error),
        ("migrateuri", migration_uri.stream_uri_error),
    ):
        reason = why_not(agent.param(name)) if agent.param(name) else None
        if reason:
            errors.append(f'{name}="{agent.param(name)}" {reason}')
    errors += [f"migrate_options: {message}" for message in virsh_options.parse(agent.param("migrate_options"))[1]]
    return [*errors, *_mode_errors(agent)]


def _mode_errors(agent: HasParameters) -> list[str]:
    errors = []
    mode = agent.param("migration_mode")
    schedule = agent.param("migration_schedule")
    if schedule == "postcopy" and mode != "hybrid":
        errors.append(f'migration_schedule="postcopy" needs migration_mode=hybrid, not "{mode}"')
    if mode == "hybrid" and agent.param("migration_connections") > 1:
        errors.append("migration_connections must be 1 with migration_mode=hybrid: QEMU has no post-copy over several")
    if mode == "hybrid" and is_led_by_libvirt(agent):
        errors.append(
            "migrate_options must not have --p2p with migration_mode=hybrid: the agent has to control the migration"
        )
    bandwidth = agent.param("migration_bandwidth")
    speed = agent.param("migration_speed")
    if bandwidth and speed and bandwidth != speed:
        errors.append(f'migration_bandwidth="{bandwidth}" and migration_speed="{speed}" differ (they mean the same)')
    return errors


def is_led_by_libvirt(agent: HasParameters) -> bool:
    """Tell whether the two libvirts control the migration, so that it continues without this process."""
    return _has_flag(agent, "PEER2PEER")


def is_tunnelled(agent: HasParameters) -> bool:
    """Tell whether the guest's memory goes through libvirt's own connection, for which no address can be given."""
    return _has_flag(agent, "TUNNELLED")


def is_encrypted(agent: HasParameters) -> bool:
    """Tell whether QEMU itself encrypts the guest's memory, and checks the target's name by its certificate."""
    return bool(agent.param("migration_tls")) or _has_flag(agent, "TLS")


def _has_flag(agent: HasParameters, name: str) -> bool:
    return name in virsh_options.parse(agent.param("migrate_options"))[0].flags


def schedule_of(agent: HasParameters) -> migration_convergence.Schedule:
    """Return the schedule by which a migration is pushed."""
    return migration_convergence.SCHEDULES[agent.param("migration_schedule")]


def migration_limits(agent: HasParameters, deadline_s: float) -> migration_convergence.MigrationLimits:
    """Return the limits of a migration; ``deadline_s`` is counted from its start."""
    return migration_convergence.MigrationLimits(
        downtime_ms=agent.param("migration_downtime") or migration_convergence.DEFAULT_DOWNTIME_MS,
        deadline_s=deadline_s,
        may_post_copy=agent.param("migration_mode") == "hybrid",
    )


def _flags_and_parameters(agent: HasParameters) -> tuple[tuple[str, ...], dict[str, Any]]:
    """Return libvirt's flags and parameters that must be set before a migration starts."""
    schedule = schedule_of(agent)
    connections = agent.param("migration_connections")
    flags: list[str] = []
    parameters: dict[str, Any] = {}
    if schedule.throttle_initial:
        flags.append("AUTO_CONVERGE")
        parameters["auto_converge.initial"] = schedule.throttle_initial
        parameters["auto_converge.increment"] = schedule.throttle_increment
    if agent.param("migration_mode") == "hybrid":
        flags.append("POSTCOPY")
    if agent.param("migration_tls"):
        flags.append("TLS")
    if connections > 1:
        flags.append("PARALLEL")
        parameters["parallel.connections"] = connections
    return tuple(flags), parameters


def build_migration(
    agent: HasParameters, target: str, *, downtime_ms: int, is_persistent: bool, memory_uri: str = ""
) -> Migration:
    """Return libvirt's parameters for a migration to a node; ``downtime_ms`` is the downtime that it starts with.

    ``memory_uri`` is the URI to which the memory goes if no parameter gives it.
    """
    options, _errors = virsh_options.parse(agent.param("migrate_options"))
    parameters = {name: _fill_in_node(value, target) for name, value in options.parameters.items()}
    parameters.pop(virsh_options.MIGRATE_URI, None)
    port = agent.param("migrateport")
    # If both are set, the option counts, as in ocf:heartbeat:VirtualDomain.
    own_bandwidth = agent.param("migration_bandwidth") or agent.param("migration_speed") or None
    bandwidth = parameters.pop(virsh_options.BANDWIDTH, own_bandwidth)
    flags, derived = _flags_and_parameters(agent)
    return Migration(
        target_uri=peer_uri(agent, target),
        migrate_uri=configured_memory_uri(agent, target)
        or memory_uri
        or migration_uri.migrate_uri(port and target, port),
        bandwidth_mib=bandwidth,
        downtime_ms=downtime_ms,
        is_persistent=is_persistent,
        flags=(*options.flags, *(flag for flag in flags if flag not in options.flags)),
        parameters={**derived, **parameters},
    )


def peer_uri(agent: HasParameters, node: str) -> str:
    """Return the URI of a node's libvirt for a migration; one that never asks for a password."""
    uri: str = _fill_in_node(agent.param("remoteuri"), node)
    if not uri:
        address = migration_uri.name_on_network(node, agent.param("migration_network_suffix"))
        uri = migration_uri.target_uri(
            agent.param("hypervisor"), address, agent.param("migration_transport"), agent.param("migration_user")
        )
    # libvirt then has ssh fail instead (ssh -o BatchMode=yes).
    if "+ssh" in uri.partition("://")[0] and "no_tty" not in uri:
        uri += f"{'&' if '?' in uri else '?'}no_tty=1"
    return uri


def configured_memory_uri(agent: HasParameters, node: str) -> str:
    """Return the URI for a guest's memory that the parameters give; empty if they do not name the host."""
    options, _errors = virsh_options.parse(agent.param("migrate_options"))
    suffix = agent.param("migration_network_suffix")
    uri = agent.param("migrateuri") or options.parameters.get(virsh_options.MIGRATE_URI, "")
    if uri:
        # remoteuri names the node by its plain name, and the shell agent then does so in both.
        return migration_uri.insert_node(uri, node, "" if agent.param("remoteuri") else suffix)
    address = migration_uri.name_on_network(node, suffix) if suffix else ""
    return migration_uri.migrate_uri(address, agent.param("migrateport"))


def memory_host(agent: HasParameters, node: str) -> str:
    """Return the name or address to which a guest's memory goes; empty if libvirt chooses it.

    If no parameter gives it, that is the address of the node's libvirt: other nodes may not resolve the name that the
    node has for itself.
    """
    configured = configured_memory_uri(agent, node)
    if configured:
        return migration_uri.host_of(configured)
    uri = peer_uri(agent, node)
    transport = migration_uri.transport_of(uri)
    if transport in ("tcp", "tls"):
        return migration_uri.host_of(uri)
    if "ssh" not in transport:
        # A socket or command of this node, without a host.
        return node
    from kvmha.tools import ssh

    return ssh.resolve_address(agent.host, migration_uri.host_of(uri))


def _fill_in_node(value: object, node: str) -> Any:
    """Replace %n in a text by the node's name."""
    return value.replace("%n", node) if isinstance(value, str) else value
