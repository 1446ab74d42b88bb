"""Check parameters beyond their rows in the table, and what a node needs for them."""

from __future__ import annotations

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.resources.virtual_domain.definition import parse_domain
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.resources.virtual_domain.stopping.stop import shutdown_mode_errors

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.resources.virtual_domain.definition import Definition
    from kvmha.tools.libvirt import LocalLibvirt

LOOK_LIMIT = 5.0
"""Seconds to find out whether a path exists."""


def parameter_errors(agent: VirtualDomain) -> list[str]:
    """Return error messages about the parameters."""
    errors = [*_identity_errors(agent), *_save_errors(agent), *_image_errors(agent), *_probe_errors(agent)]
    scripts = agent.param("monitor_scripts").split()
    errors += [f'monitor_scripts="{script}" is not an absolute path' for script in scripts if script[0] != "/"]
    errors += [
        f'drbd_resources="{name}" is not the name of a DRBD resource (expected names, separated by spaces)'
        for name in agent.param("drbd_resources").split()
        if "/" in name or "," in name or name.startswith("-")
    ]
    return [*errors, *shutdown_mode_errors(agent.param("shutdown_mode")), *migration_parameters.parameter_errors(agent)]


def _probe_errors(agent: VirtualDomain) -> list[str]:
    probe = agent.param("service_probe")
    if probe:
        from kvmha.policy.cluster.secret_names import hide_addresses
        from kvmha.tools.network import service_probe

        try:
            service_probe.parse(probe)
        except ValueError:
            return [f'service_probe="{hide_addresses(probe)}" is not tcp://HOST:PORT or http://HOST:PORT/PATH']
    return []


def _identity_errors(agent: VirtualDomain) -> list[str]:
    errors = []
    config = agent.param("config")
    domain = agent.param("domain")
    if not config and not domain:
        errors.append("neither config nor domain is set (one of them names the guest)")
    if config and domain:
        errors.append(f'config="{config}" and domain="{domain}" are both set (only one of them may name the guest)')
    if config and not config.startswith("/"):
        errors.append(f'config="{config}" is not an absolute path')
    if "/" in domain:
        errors.append(f'domain="{domain}" is neither a name nor a UUID (the path of a definition goes into config)')
    if agent.param("definition"):
        if config:
            errors.append(f'config="{config}" excludes definition=cluster (set domain to the name of the guest)')
        if parse_domain(domain).uuid:
            errors.append(f'domain="{domain}" is a UUID (definition=cluster needs the name of the guest)')
        if agent.param("snapshot"):
            errors.append("snapshot excludes definition=cluster: a saved state has a definition of its own")
    return errors


def _save_errors(agent: VirtualDomain) -> list[str]:
    errors = []
    snapshot = agent.param("snapshot")
    if snapshot and not snapshot.startswith("/"):
        errors.append(f'snapshot="{snapshot}" is not an absolute path')
    if snapshot and agent.param("force_stop"):
        errors.append("force_stop and snapshot exclude each other: one cuts the power, the other saves the guest")
    # libvirt keeps the definition of a persistent domain, and virsh --config changes it there.
    save_parameters = [name for name in ("save_config_on_stop", "sync_config_on_stop") if agent.param(name)]
    if agent.param("domain"):
        keeper = (
            "this guest is kept by the cluster"
            if agent.param("definition")
            else "a persistent domain is kept by libvirt"
        )
        errors += [f"{name} needs config: the definition of {keeper}" for name in save_parameters]
    return errors


def _image_errors(agent: VirtualDomain) -> list[str]:
    errors = []
    backingfile = agent.param("backingfile")
    folders = agent.param("copyindirs").split()
    if backingfile and not backingfile.startswith("/"):
        errors.append(f'backingfile="{backingfile}" is not an absolute path')
    if backingfile and agent.param("domain"):
        errors.append("backingfile needs config: the image is made beside it")
    if agent.param("stateless") and not backingfile:
        errors.append("stateless needs backingfile: the image is made from it")
    if folders and not backingfile:
        errors.append("copyindirs needs backingfile: it fills the image that is made on top of it")
    errors += [f'copyindirs="{folder}" is not an absolute path' for folder in folders if not folder.startswith("/")]
    return errors


def check_node(agent: VirtualDomain, is_awaited: Callable[[str], bool] = lambda _path: False) -> None:
    """Raise OcfError if this node lacks a program or path that the parameters need, but for paths that come later."""
    from kvmha.resources.virtual_domain.disks import overlay
    from kvmha.tools.pacemaker import csync2

    programs = overlay.needed_programs(agent)
    if agent.param("sync_config_on_stop"):
        programs += ((csync2.PROGRAM, "sync_config_on_stop"),)
    for program, parameter in programs:
        if agent.host.which(program) is None:
            raise OcfError(codes.ERR_INSTALLED, f"{program} is not installed (needed by {parameter})")
    reason = _overlay_error(agent)
    if reason:
        raise OcfError(codes.ERR_INSTALLED, reason)
    # A file system may not be mounted yet, which is not a fault of the installation.
    for path, parameter in [
        (agent.param("snapshot"), "snapshot"),
        (agent.param("backingfile"), "backingfile"),
        *((folder, "copyindirs") for folder in agent.param("copyindirs").split()),
    ]:
        if path and not is_awaited(path) and not _exists(agent, path):
            raise OcfError(codes.ERR_GENERIC, f"{parameter}={path} does not exist")


def warn_of_definition(agent: VirtualDomain) -> None:
    """Warn if the file ``config`` does not exist, which is not a fault of the parameters.

    A resource may be created before its definition, or on a node without one. By the OCF standard the node's own state
    is checked at level 10, where this is an error.
    """
    path = agent.param("config")
    if path and not _exists(agent, path):
        agent.report.warn(f"config={path} does not exist: a start on this node fails until it does")
    reason = _overlay_error(agent)
    if reason:
        agent.report.warn(reason)


def _overlay_error(agent: VirtualDomain) -> str:
    """Return why AppArmor would refuse the image that is made beside the definition; empty if it would not."""
    from kvmha.tools.libvirt import qemu_conf
    from kvmha.tools.linux import security_modules

    if not agent.param("backingfile") or not agent.param("config").startswith("/etc/"):
        return ""
    if not security_modules.has_apparmor(agent.host) or qemu_conf.read(agent.host).get("security_driver") == "none":
        return ""
    return "backingfile: AppArmor allows no image below /etc, beside config (move config to /var/lib/libvirt/images)"


def check_domain(libvirt: LocalLibvirt, definition: Definition) -> None:
    """Raise OcfError if libvirt's state forbids that the cluster starts the guest. Raises LibvirtError."""
    from kvmha.tools.domain import forgets_tpm

    guest = definition.guest
    _check_owner(libvirt, guest)
    domain = libvirt.persistent_domain(guest)
    if domain is None:
        if forgets_tpm(definition.xml):
            raise OcfError(
                codes.ERR_INSTALLED,
                f"{guest.name}: its TPM would lose its content at every stop (set persistent_state='yes' or 'no' "
                "in <backend type='emulator'>, or use a persistent domain)",
            )
        return
    name = domain.identity.name
    if domain.starts_with_host:
        raise OcfError(
            codes.ERR_INSTALLED,
            f"{name}: autostart is on, so libvirt could start a second copy when this node boots (run virsh "
            f"autostart --disable '{name}')",
        )
    if domain.is_saved:
        raise OcfError(
            codes.ERR_INSTALLED,
            f"{name}: has a managed save on this node, which may be older than its disks (run virsh "
            f"managedsave-remove '{name}')",
        )


def _check_owner(libvirt: LocalLibvirt, guest: GuestIdentity) -> None:
    """Raise OcfError if another domain has the guest's name or UUID: libvirt would refuse it too, less clearly."""
    if not guest.uuid:
        return
    by_uuid = libvirt.domain(guest)
    by_name = libvirt.domain(guest.replace(uuid=""))
    for domain in (by_uuid, by_name):
        if domain is not None and domain.identity != guest:
            other = domain.identity
            is_kept = domain.is_persistent
            raise OcfError(
                codes.ERR_INSTALLED if is_kept else codes.ERR_GENERIC,
                f"libvirt has {'the domain' if is_kept else 'the running guest'} {other.name} with UUID "
                f"{other.uuid} here, but the definition says {guest.name} with {guest.uuid}",
            )


def _exists(agent: VirtualDomain, path: str) -> bool:
    try:
        return agent.host.call_with_timeout(
            lambda: agent.host.exists(path), what=path, timeout=min(LOOK_LIMIT, agent.time_left())
        )
    except CommandTimeout:
        return False
