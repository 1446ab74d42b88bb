"""Check the network path of a migration, from the guest's source: address, MTU, speed, certificates."""

from __future__ import annotations

import contextlib

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy import migration_prediction
from kvmha.policy.migration.migration_path import MigrationPath
from kvmha.resources.virtual_domain.migration import migration_history, migration_parameters
from kvmha.tools import openssl
from kvmha.tools.corosync import detour
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.network import cards, network_path

POST_COPY_SYSCTL = "/proc/sys/vm/unprivileged_userfaultfd"
SSH_TIMEOUT_S = 10.0

CERTIFICATE_FOLDERS = ("/etc/pki/libvirt-migrate", "/etc/pki/qemu")
"""Where QEMU looks for the certificates of a migration (qemu.conf(5): migrate_tls_x509_cert_dir and its default)."""


def gather_path(
    host: Host, guest: GuestResource, target: str, *, here: str, is_reachable: bool, measures: bool
) -> MigrationPath:
    """Return what is known of the path; ``is_reachable`` says that the target's libvirt has just answered this node."""
    is_source = guest.nodes == (here,)
    name = migration_parameters.memory_host(guest, target) if is_source else ""
    address = _resolve_address(host, detour.find_address(host, name) or name)
    # Where no parameter names it, the move finds another way to a host that this node does not know.
    is_unknown_host = address is None and bool(migration_parameters.configured_memory_uri(guest, target))
    device = _find_device(host, address) if address else ""
    mtu = cards.read_mtus().get(device) if device else None
    speed, speed_from = _find_speed(host, guest, target, device, measures=measures and is_reachable and is_source)
    problem, is_expired = _check_certificates(host) if guest.param("migration_tls") and is_source else ("", False)
    return MigrationPath(
        address=address or "",
        unknown_host=name if is_unknown_host else "",
        device=device,
        mtu=mtu,
        carries_mtu=_carries_mtu(host, address, mtu),
        speed_mib_s=speed,
        speed_from=speed_from,
        tried_from=here if is_reachable else "",
        transport=guest.param("migration_transport"),
        tls_problem=problem,
        is_tls_expired=is_expired,
        unprivileged_faults=_read_post_copy_setting(host, target, here)
        if guest.param("migration_mode") == "hybrid"
        else None,
    )


def _resolve_address(host: Host, name: str) -> str | None:
    """Return the address of a name; None if it has none, or is this node's own."""
    if not name:
        return ""
    try:
        done = host.run(*network_path.lookup_argv(name), timeout=network_path.LIMIT, ok=None)
    except CommandError:
        return ""
    address = network_path.parse_lookup(done.out)
    return address if address and not network_path.is_loopback(address) else None


def _find_device(host: Host, address: str) -> str:
    try:
        return network_path.parse_route(host.run(*network_path.route_argv(address), timeout=network_path.LIMIT).out)
    except CommandError:
        return ""


def _carries_mtu(host: Host, address: str | None, mtu: int | None) -> bool | None:
    try:
        return network_path.carries_mtu(host, address, mtu) if address and mtu else None
    except CommandError:
        return None


def _find_speed(
    host: Host, guest: GuestResource, target: str, device: str, *, measures: bool
) -> tuple[float | None, str]:
    if measures:
        with contextlib.suppress(LibvirtError):
            speed = guest.libvirt(target).measure_path_mib_s()
            return speed, "measured just now with libvirt's stream; QEMU's may be faster"
    past = migration_history.read(host, guest.name)
    past_speed = migration_prediction.last_path_speed(past, guest.nodes[0], target, 0.0) if guest.nodes else 0.0
    if past_speed:
        return past_speed, "as in the moves before"
    link_speed = network_path.link_speed_mib_s(host, device) if device else None
    return (link_speed, f"what {device} carries at best") if link_speed else (None, "")


def _check_certificates(host: Host) -> tuple[str, bool]:
    """Return a problem of this node's certificates for a migration, and whether one has expired."""
    folder = next((path for path in CERTIFICATE_FOLDERS if host.exists(f"{path}/ca-cert.pem")), "")
    if not folder:
        problem = (
            f"migration_tls: no ca-cert.pem in {CERTIFICATE_FOLDERS[0]} or {CERTIFICATE_FOLDERS[1]} on this node (the "
            "migration fails unless qemu.conf names another folder)"
        )
        return problem, False
    # Where there is none for the client, the server's serves for both (libvirt's tlscerts).
    certificate = next((name for name in ("client-cert.pem", "server-cert.pem") if host.exists(f"{folder}/{name}")), "")
    if not certificate:
        return f"migration_tls: no client-cert.pem or server-cert.pem in {folder} on this node", False
    for name in ("ca-cert.pem", certificate):
        try:
            if openssl.expires_within(host, f"{folder}/{name}"):
                return f"{folder}/{name} has expired, and the target's QEMU would refuse the migration", True
            if openssl.expires_within(host, f"{folder}/{name}", within=openssl.WEEK):
                return f"{folder}/{name} expires within a week", False
        except CommandError as error:
            return f"{folder}/{name} could not be read: {error}", False
    return "", False


def _read_post_copy_setting(host: Host, target: str, here: str) -> str:
    """Return the target's setting for post-copy; empty if it cannot be read."""
    try:
        if here == target:
            return host.read(POST_COPY_SYSCTL).strip()
        completed = NodeAccess(host, here).run(target, "cat", POST_COPY_SYSCTL, timeout=SSH_TIMEOUT_S, ok=None)
    except (OSError, CommandError):
        return ""
    return completed.out.strip() if completed.rc == 0 and completed.out.strip().isdigit() else ""
