"""The definitions that libvirt keeps of domains, whole: to be taken over by the cluster, and given up by libvirt."""

from __future__ import annotations

from typing import Any

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.tools.libvirt.connection import Connection, find_domain
from kvmha.tools.libvirt.migration import remove_mark, remove_note
from kvmha.tools.libvirt.start_objects import StartObjects


class KeptDomain(Record):
    """A domain, running or not, with its definition."""

    identity: GuestIdentity
    xml: str
    """What it would be started from, passwords included; of a transient domain what it runs with."""
    live_xml: str
    """What it runs with; empty if it does not run."""
    is_persistent: bool
    is_saved: bool
    """Libvirt keeps a managed save of its memory."""
    snapshots: tuple[str, ...] = ()
    """The names of the snapshots that libvirt knows of it."""


class Definitions(StartObjects, Connection):
    """Domains and their definitions."""

    def domain_names(self) -> tuple[str, ...]:
        """Return the names of all domains."""
        return self._call(
            lambda _libvirt, connection: tuple(sorted(each.name() for each in connection.listAllDomains(0)))
        )

    def kept_domain(self, name: str) -> KeptDomain | None:
        """Return the domain of that name; None if there is none."""

        def query(libvirt: Any, connection: Any) -> KeptDomain | None:
            domain = find_domain(libvirt, connection, GuestIdentity(name=name))
            if domain is None:
                return None
            is_persistent = bool(domain.isPersistent())
            # After virsh undefine libvirt goes on showing the old definition as the inactive one (seen with 9.0).
            kind = libvirt.VIR_DOMAIN_XML_INACTIVE if is_persistent else libvirt.VIR_DOMAIN_XML_MIGRATABLE
            return KeptDomain(
                identity=GuestIdentity(name=domain.name(), uuid=domain.UUIDString().lower()),
                xml=remove_note(remove_mark(str(domain.XMLDesc(kind | libvirt.VIR_DOMAIN_XML_SECURE)))),
                live_xml=str(domain.XMLDesc(0)) if domain.isActive() else "",
                is_persistent=is_persistent,
                is_saved=is_persistent and bool(domain.hasManagedSaveImage(0)),
                snapshots=tuple(sorted(domain.snapshotListNames(0))),
            )

        return self._call(query)

    def enable_autostart(self, guest: GuestIdentity) -> None:
        """Have libvirt start a persistent domain at boot."""
        self._on_domain(guest, lambda _libvirt, domain: domain.setAutostart(1))

    def disable_autostart(self, name: str) -> None:
        """Have libvirt not start a persistent domain by itself at boot."""
        self._on_domain(GuestIdentity(name=name), lambda _libvirt, domain: domain.setAutostart(0))

    def undefine(self, name: str) -> None:
        """Have libvirt forget a persistent domain; a running guest runs on, and its NVRAM and TPM keep their state.

        It forgets the domain's snapshots and checkpoints too; the images stay as they are.
        """

        def act(libvirt: Any, domain: Any) -> None:
            # Before 8.9 libvirt has no flag for the TPM, and keeps its state.
            keep_tpm = getattr(libvirt, "VIR_DOMAIN_UNDEFINE_KEEP_TPM", 0)
            lists = libvirt.VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA | libvirt.VIR_DOMAIN_UNDEFINE_CHECKPOINTS_METADATA
            domain.undefineFlags(libvirt.VIR_DOMAIN_UNDEFINE_KEEP_NVRAM | keep_tpm | lists)

        self._on_domain(GuestIdentity(name=name), act)
