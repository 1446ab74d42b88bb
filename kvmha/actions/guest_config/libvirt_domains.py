"""Domains that libvirt keeps, and gives up when the cluster takes them over."""

from __future__ import annotations

import shlex

from kvmha.actions.admission import safety
from kvmha.actions.admission.libvirt_access import LIBVIRT_URI, domains_at
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import forgets_tpm
from kvmha.tools.libvirt.definitions import KeptDomain


def read_domain(host: Host, name: str) -> KeptDomain:
    """Return the domain of that name of this node's libvirt. Raises UserError if it cannot be taken over."""
    domains = domains_at(host)
    domain = domains.kept_domain(name)
    if domain is None:
        names = ", ".join(domains.domain_names()) or "none"
        raise UserError(
            about(name, f"no such file, and no such domain in libvirt on {own_name(host)} (domains: {names})")
        )
    if domain.is_saved:
        remedy = (
            "first resume it with "
            + advise(f"virsh start {name}")
            + ", or discard the state with "
            + advise(f"virsh managedsave-remove {name}")
        )
        raise UserError(about(name, "libvirt keeps a saved state of its memory"), remedy)
    return domain


def release_domain(host: Host, domain: KeptDomain, uri: str = LIBVIRT_URI) -> str:
    """Have a libvirt, by default this node's, give up its definition; return why it still has it, or nothing.

    libvirt deletes the state of a TPM when a transient guest ends whose definition does not say persistent_state='yes'
    (seen with 9.0), and a running guest's definition cannot be changed. Raises CommandError during a split.
    """
    name = domain.identity.name
    if not domain.is_persistent:
        return ""
    undefine = f"virsh undefine --keep-nvram --keep-tpm {shlex.quote(name)}"
    try:
        domains = domains_at(host, uri)
        now = domains.kept_domain(name)
        if now is None or not now.is_persistent:
            return ""
        domains.disable_autostart(name)
        if now.xml != domain.xml:
            return with_remedy(
                "it was changed in the meantime", "to keep that change, run " + advise(f"kvmha guest take {name}")
            )
        if now.live_xml and forgets_tpm(now.live_xml):
            return f"its TPM would lose its state at the next stop (after that stop: {undefine})"
    except CommandError as error:
        return f"{error} ({undefine})"
    # In the part of a split that loses, this would be the guest's only definition.
    safety.confirm_majority(host)
    try:
        domains.undefine(name)
    except CommandError as error:
        return f"{error} ({undefine})"
    return ""


def snapshots_error(domain: KeptDomain, node: str) -> str:
    """Return what is lost of a domain's snapshots once the cluster has it; nothing if it has none."""
    if not domain.snapshots:
        return ""
    remedy = "their data stay in its images: qemu-img snapshot -l lists them, virsh snapshot-delete removes one"
    return (
        f"{domain.identity.name}: libvirt on {node} will forget its snapshots {', '.join(domain.snapshots)} ({remedy})"
    )
