"""Save a guest's changed definition when it stops or migrates, and its memory instead of a shutdown.

Invariant: a saved memory state under its final name fits the guest's disks. It gets that name when it is complete and
the guest has ended, and loses it before libvirt is asked to restore it.

virsh edit makes a running guest a persistent domain, which stays on that node while the file changes on others. So a
persistent definition replaces the file only if it has changed since the start, or, where that is unknown, is newer.
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.resources.virtual_domain import definition, started_domains
from kvmha.resources.virtual_domain.stopping import stop_helper
from kvmha.tools.domain import DomainXmlError, parse_identity
from kvmha.tools.libvirt import LibvirtError, LibvirtUnreachable
from kvmha.tools.pacemaker import csync2
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.libvirt import LocalLibvirt

FILE_LIMIT = 10.0
"""Seconds that a file operation may take: the files are shared, and a server may be away."""

SYNC_LIMIT = 20.0
"""Seconds for csync2, which talks to all nodes."""


def definition_digest(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> str:
    """Return the digest of a started guest's definition; empty if the definition is not saved at its stop."""
    if not saves_definition(agent):
        return ""
    try:
        return _digest(libvirt.restart_definition(guest) or "")
    except LibvirtError:
        # The definition is then compared with the file.
        return ""


def before_stop(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> None:
    """Save what a running guest would lose by a stop or migration; errors are logged, and do not stop anything."""
    try:
        if agent.param("snapshot") and guest.name:
            # The guest has run since, so an old state does not fit its disks any more.
            for path in (_state_path(agent, guest), _draft_path(agent, guest)):
                _remove(agent, path)
        if saves_definition(agent):
            _save_definition(agent, guest, libvirt)
        if agent.param("definition"):
            _take_over_disks(agent, guest)
    except (OcfError, CommandError, OSError) as error:
        agent.report.log(f"{guest.label}: cannot save its definition: {error}", warning=True)


def after_end(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> None:
    """Save the edit of a guest that has run here and has ended by itself. Raises OcfError, CommandError, OSError."""
    started = agent.read_started()
    if saves_definition(agent) and started is not None and not started.is_starting:
        _save_definition(agent, guest, libvirt)


def save_instead(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> bool:
    """Save the guest's memory instead of a shutdown; tell whether it is saved and has ended."""
    if not agent.param("snapshot") or agent.param("force_stop"):
        return False
    try:
        domain = libvirt.domain(guest)
        if domain is None or not domain.is_active:
            return False
        if started_domains.is_paused_as_stale(agent.host, agent.env.instance, domain.seen):
            _warn_not_saved(agent, guest, "a migration has failed, so its memory may be older than its disks")
            return False
        is_paused = (domain.seen.state, domain.seen.reason) == ("paused", "user")
        if domain.seen.state not in ("running", "blocked") and not is_paused:
            _warn_not_saved(agent, guest, f"it is {domain.seen.state} {domain.seen.reason}")
            return False
        guest = domain.identity
        libvirt.save(guest, _draft_path(agent, guest), timeout=agent.time_left() * 0.5)
    except LibvirtError as error:
        # The shutdown that follows ends a save that is still under way.
        _warn_not_saved(agent, guest, str(error))
        return False
    try:
        _rename(agent, _draft_path(agent, guest), _state_path(agent, guest))
    except (CommandError, OSError) as error:
        # The next start finds it by its other name.
        _warn_not_saved(agent, guest, f"{_draft_path(agent, guest)} keeps its name: {error}")
    agent.report.log(f"saved {guest.name} in {_state_path(agent, guest)}")
    return True


# ----------------------------------------------------------- the way back, at a start


def take_memory_state(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> str:
    """Reserve the saved state from which a guest continues; return its path, or nothing if there is none.

    Raises OcfError for a state that is not the guest's, LibvirtError if libvirt does not answer.
    """
    if not agent.param("snapshot"):
        return ""
    state = _state_path(agent, guest)
    draft = _draft_path(agent, guest)
    taken_path = f"{_state_path(agent, guest)}.restoring"
    try:
        if _exists(agent, taken_path):
            agent.report.log(
                f"{taken_path}: not used, as an interrupted start left it and the guest may have run since",
                warning=True,
            )
        if _exists(agent, draft):
            _finish_save(agent, libvirt, draft, state)
        if not _exists(agent, state):
            return ""
        _check_state(libvirt, guest, state)
        _rename(agent, state, taken_path)
    except OSError as error:
        raise OcfError(codes.ERR_GENERIC, f"snapshot: {state}: {error.strerror}") from None
    return taken_path


def return_taken(agent: VirtualDomain, taken: str) -> None:
    """Give a reserved state its name back, as libvirt did not restore it."""
    try:
        _rename(agent, taken, taken[: -len(".restoring")])
    except (CommandError, OSError) as error:
        agent.report.log(f"the saved state stays in {taken}: {error}", warning=True)


def remove_used(agent: VirtualDomain, taken: str) -> None:
    """Remove a state from which the guest now runs."""
    try:
        _remove(agent, taken)
    except (CommandError, OSError) as error:
        agent.report.log(f"{taken} was not removed, and will not be used again: {error}", warning=True)


def _finish_save(agent: VirtualDomain, libvirt: LocalLibvirt, draft: str, state: str) -> None:
    """Complete an interrupted save: give the state its final name, or remove it if it is incomplete."""
    try:
        libvirt.saved_definition(draft)
    except LibvirtUnreachable:
        raise
    except LibvirtError as error:
        # libvirt marks a state as complete in the end (qemu_saveimage.c), and reads no other.
        agent.report.log(f"removing {draft}, which an interrupted save left: {error}", warning=True)
        _remove(agent, draft)
        return
    _rename(agent, draft, state)


def _check_state(libvirt: LocalLibvirt, guest: GuestIdentity, path: str) -> None:
    """Raise OcfError unless a saved state is the guest's."""
    try:
        saved = parse_identity(libvirt.saved_definition(path).encode())
    except LibvirtUnreachable:
        raise
    except (LibvirtError, DomainXmlError) as error:
        raise OcfError(
            codes.ERR_GENERIC, f"{path}: not a saved state (remove the file to let the guest boot): {error}"
        ) from None
    if not qemu_process.is_same_guest(guest, saved) or guest.name != saved.name:
        raise OcfError(
            codes.ERR_GENERIC,
            f"{path}: saved state of {saved.name} ({saved.uuid}), not of {guest.name} ({guest.uuid})",
        )


# --------------------------------------------------------------------- the definition


def saves_definition(agent: VirtualDomain) -> bool:
    """Tell whether the file of the guest's definition is written when it stops or moves."""
    is_asked = agent.param("save_config_on_stop") or agent.param("sync_config_on_stop")
    return bool(is_asked and agent.param("config"))


def renew_persistent(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> None:
    """Replace a persistent definition that is older than the file: the next virsh edit would begin from it."""
    if not saves_definition(agent):
        return
    try:
        domain = libvirt.domain(guest)
        if domain is not None and domain.is_persistent and _lead_over_file(agent, domain.identity) < 0:
            defined = agent.read_definition()
            if defined.guest == domain.identity:
                libvirt.define(defined.xml)
    except (OcfError, CommandError, OSError) as error:
        agent.report.log(f"{guest.label}: cannot renew its persistent definition: {error}", warning=True)


def is_persistent_saved(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> bool:
    """Tell whether the file holds a guest's persistent definition, which then has to migrate with it.

    Otherwise the target would save the running guest's definition over an edit that waits for a restart.
    """
    if not saves_definition(agent):
        return False
    try:
        return libvirt.restart_definition(guest) == agent.read_definition().xml
    except (OcfError, CommandError):
        return False


def _lead_over_file(agent: VirtualDomain, guest: GuestIdentity) -> float:
    """Return the seconds by which the persistent definition is newer than the file. Raises CommandError, OSError."""
    host = agent.host
    path = agent.param("config")
    written_at = host.call_with_timeout(lambda: host.changed_at(path), what=path, timeout=_file_limit(agent))
    return host.changed_at(f"{qemu_process.DEFINITIONS_FOLDER}/{guest.name}.xml") - written_at


def _take_over_disks(agent: VirtualDomain, guest: GuestIdentity) -> None:
    """Have disks that moved since the last monitor taken over into the cluster's definition."""
    started = agent.read_started()
    if started is not None and started.disks and started.disks != qemu_process.read_disks(agent.host, guest):
        timeout = agent.time_left() * 0.8
        stop_helper.run(agent, stop_helper.FOLLOW_DISKS, timeout=timeout, name=guest.name, uuid=guest.uuid)


def _save_definition(agent: VirtualDomain, guest: GuestIdentity, libvirt: LocalLibvirt) -> None:
    """Write the guest's next definition over its file if it changed. Raises OcfError, CommandError, OSError."""
    path = agent.param("config")
    domain = libvirt.domain(guest)
    if domain is None:
        return
    xml = libvirt.restart_definition(guest)
    started = agent.read_started()
    digest = started.digest if started is not None else ""
    if not xml or digest == _digest(xml):
        return
    # Without a guest, another node may have had it since, and saved a later edit.
    is_proven_new = bool(digest) and domain.is_active
    if domain.is_persistent and not is_proven_new and _lead_over_file(agent, domain.identity) < 0:
        return
    old = definition.read_file(agent)
    if old.decode("utf-8", "replace") == xml:
        return
    _check_file(old, domain.identity)
    agent.host.call_with_timeout(lambda: agent.host.rewrite(path, xml), what=path, timeout=_file_limit(agent))
    agent.report.log(f"saved the changed definition of {guest.label} in {path}")
    if agent.param("sync_config_on_stop"):
        csync2.sync(agent.host, path, min(SYNC_LIMIT, agent.time_left() * 0.3))


def _check_file(old: bytes, guest: GuestIdentity) -> None:
    """Raise OcfError unless a file holds this guest's definition, so that a wrong path overwrites no other."""
    try:
        defined = parse_identity(old)
    except DomainXmlError as error:
        raise OcfError(codes.ERR_GENERIC, f"the file in config= is not a domain definition: {error}") from None
    if not qemu_process.is_same_guest(defined, guest):
        raise OcfError(codes.ERR_GENERIC, f"config= defines another guest, {defined.name} ({defined.uuid})")


def _digest(xml: str) -> str:
    import hashlib

    return hashlib.sha256(xml.encode()).hexdigest() if xml else ""


# ------------------------------------------------------------------------- the files


def _state_path(agent: VirtualDomain, guest: GuestIdentity) -> str:
    return f"{agent.param('snapshot')}/{guest.name}.state"


def _draft_path(agent: VirtualDomain, guest: GuestIdentity) -> str:
    return f"{_state_path(agent, guest)}.new"


def _remove(agent: VirtualDomain, path: str) -> None:
    agent.host.call_with_timeout(lambda: agent.host.remove(path), what=path, timeout=_file_limit(agent))


def _file_limit(agent: VirtualDomain) -> float:
    return min(FILE_LIMIT, agent.time_left() * 0.2)


def _exists(agent: VirtualDomain, path: str) -> bool:
    return agent.host.call_with_timeout(lambda: agent.host.exists(path), what=path, timeout=_file_limit(agent))


def _rename(agent: VirtualDomain, path: str, new: str) -> None:
    agent.host.call_with_timeout(lambda: agent.host.rename(path, new), what=path, timeout=_file_limit(agent))


def _warn_not_saved(agent: VirtualDomain, guest: GuestIdentity, text: str) -> None:
    agent.report.log(f"{guest.label}: cannot save its state, so it is shut down: {text}", warning=True)
