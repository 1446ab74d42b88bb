"""The certificates by which guests migrate: which hosts need one, and their making by libvirt/certificates.sh.

Invariant: a host's certificate is replaced only by one of the same authority, unless all are to be replaced. An
authority is its name and its key, which a renewal keeps: so renewed hosts and the others trust each other.
"""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Callable, Iterator, Mapping

from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.description.host_network import certificate_names
from kvmha.errors import UserError, cannot_read
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.host_survey import AUTHORITY as INSTALLED_AUTHORITY
from kvmha.features.apply.host_survey import CERTIFICATE, INSTALL_MARK, HostSurvey
from kvmha.features.apply.root_shell import RootShell
from kvmha.host import CommandError, Host
from kvmha.policy.hosts import early_warnings
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools import x509

TIMEOUT_S = 120.0

KEY = "ca-key.pem"
AUTHORITY = "ca-cert.pem"
# Names in the folder of certificates.sh, and in the folder of each node there.
OWN_AUTHORITY = "etc/pki/CA/cacert.pem"
OWN_CERTIFICATE = "etc/pki/libvirt/servercert.pem"
OWN_FILES = (OWN_AUTHORITY, OWN_CERTIFICATE)

REPLACE_ALL = "--replace-certificates gives all hosts new ones"

# Each file is replaced whole. A daemon reads its certificate when it starts, or is told to; a restart keeps its guests,
# but ends their migrations. QEMU reads its own for each migration, as the user that guests run as.
INSTALL = f"""\
set -e
archive=$(cat)
files=$(printf %s "$archive" | base64 --decode | tar -tz)
files=$(echo "$files" | grep '[.]pem$')
printf %s "$archive" | base64 --decode | tar -C / -xz --no-same-owner --no-overwrite-dir --transform 's/[.]pem$/&.new/'
for group in libvirt-qemu qemu; do
    if getent group "$group" >/dev/null; then chgrp "$group" /etc/pki/qemu/*-key.pem.new; fi
done
for file in $files; do
    if [ -e "/$file" ] && [ ! -e "/$file.before-kvmha" ]; then cp -p "/$file" "/$file.before-kvmha"; fi
done
: >{INSTALL_MARK}
sync --file-system /etc/pki
for file in $files; do mv "/$file.new" "/$file"; done
sync --file-system /etc/pki
for daemon in libvirtd virtproxyd; do
    systemctl --quiet is-active "$daemon-tls.socket" || systemctl --quiet is-enabled "$daemon-tls.socket" || continue
    if systemctl --quiet is-failed "$daemon.service"; then
        systemctl reset-failed "$daemon*"
        systemctl start "$daemon-tls.socket" "$daemon.service"
    elif systemctl --quiet is-active "$daemon.service"; then
        timeout 30 virt-admin --connect "$daemon:///system" server-update-tls "$daemon" && continue
        while grep -qs "<job .*async='migration" /run/libvirt/qemu/*.xml; do sleep 1; done
        systemctl try-restart "$daemon.service"
    fi
done
rm {INSTALL_MARK}
"""


class CertificatePlan(Record):
    """Which hosts get a certificate from a folder."""

    folder: str
    receivers: tuple[str, ...] = ()
    stale: tuple[str, ...] = ()
    """The hosts for which the folder has no valid one."""
    authority: str = ""
    """The authority's certificate; empty if it is still to be made."""
    warning: str = ""
    """Of certificates that end soon, and are not renewed."""


def plan_certificates(
    host: Host, description: ClusterDescription, surveys: Mapping[str, HostSurvey], folder: str, *, replaces_all: bool
) -> CertificatePlan:
    """Return which hosts need a certificate. Raises UserError if none can be made that the other hosts would trust."""
    if description.migration.transport != "tls":
        return CertificatePlan(folder=folder)
    plan = _find_receivers(host, certificate_names(description), surveys, folder, replaces_all=replaces_all)
    # The script leaves an authority as it is that it cannot renew.
    staying = "" if _is_renewable(plan.authority) else plan.authority
    texts = {
        node: staying if node in plan.receivers else survey.authority + survey.certificate
        for node, survey in surveys.items()
    }
    ending = [node for node, text in texts.items() if _ends_soon(host, text)]
    if not ending:
        return plan
    problem = f"certificates end within {early_warnings.WARNING_DAYS[0]} days, and are not renewed"
    remedy = f"put their authority's key at {folder}/{KEY}; if it is lost, {REPLACE_ALL}"
    return plan.replace(warning=about(", ".join(ending), f"{problem} ({remedy})"))


def is_renewal_due(host: Host, folder: str) -> bool:
    """Tell whether this host has a certificate with an end, and the folder a key to renew it. Raises UserError."""
    if not host.exists(f"{folder}/{KEY}"):
        return False
    has_end = not all(each.is_timeless for each in x509.parse(_read(host, CERTIFICATE)))
    return has_end or _is_renewable(_read(host, INSTALLED_AUTHORITY))


def find_name_errors(
    host: Host, description: ClusterDescription, surveys: Mapping[str, HostSurvey], plan: CertificatePlan
) -> Iterator[str]:
    """Yield the hosts that keep a certificate without their described names and addresses."""
    names = certificate_names(description) if description.migration.transport == "tls" else {}
    for node in (node for node in names if node not in plan.receivers):
        if not _covers(host, surveys[node].certificate, names[node]):
            remedy = f"put their authority's key at {plan.folder}/{KEY}; if it is lost, {REPLACE_ALL}"
            yield about(node, f"its certificate lacks a new name or address, and cannot be renewed ({remedy})")


def _find_receivers(
    host: Host, names: Mapping[str, str], surveys: Mapping[str, HostSurvey], folder: str, *, replaces_all: bool
) -> CertificatePlan:
    authority = _read(host, f"{folder}/{AUTHORITY}")
    has_key = bool(_read(host, f"{folder}/{KEY}"))
    equipped = {node: survey for node, survey in surveys.items() if survey.certificate and survey.authority}
    if replaces_all:
        authority = authority if has_key else ""
        kept = [node for node, survey in equipped.items() if authority and _is_same(survey.authority, authority)]
    else:
        kept = list(equipped)
        in_use = [survey.authority for survey in equipped.values()]
        others = [each for each in in_use if not (authority and _identify(authority) <= _identify(each))]
        if others and not all(_is_same(each, others[0]) for each in in_use):
            if len(kept) < len(surveys):
                raise UserError(about(", ".join(kept), f"have certificates of different authorities ({REPLACE_ALL})"))
            return CertificatePlan(folder=folder)
        authority = others[0] if others else authority
    can_sign = has_key and (not authority or _is_key_of(host, f"{folder}/{KEY}", authority))

    def is_outdated(own_authority: str, certificate: str, node: str) -> bool:
        # A name that is missing fails migrations, as after a new migration_address.
        is_timeless = all(each.is_timeless for each in x509.parse(certificate))
        return not is_timeless or _is_renewable(own_authority) or not _covers(host, certificate, names[node])

    def is_ready(node: str) -> bool:
        """Tell whether a node's folder is whole, and of this authority. The script removes NODE.key last."""
        own_authority, certificate = (_read(host, f"{folder}/{node}/{name}") for name in OWN_FILES)
        if not authority or host.exists(f"{folder}/{node}.key") or not _is_same(own_authority, authority):
            return False
        return (
            not is_outdated(own_authority, certificate, node) if can_sign else _covers(host, certificate, names[node])
        )

    outdated = [
        node for node in kept if can_sign and is_outdated(equipped[node].authority, equipped[node].certificate, node)
    ]
    receivers = tuple(node for node in surveys if node not in kept or node in outdated)
    if not receivers:
        return CertificatePlan(folder=folder)
    stale = tuple(node for node in receivers if not is_ready(node))
    if stale and authority and not can_sign:
        problem = "belongs to another authority than the certificates in use" if has_key else "is missing"
        remedy = f"put the right key there, or name its folder with --certificates; if it is lost, {REPLACE_ALL}"
        raise UserError(about(", ".join(stale), f"no certificate, and {folder}/{KEY} {problem} ({remedy})"))
    return CertificatePlan(folder=folder, receivers=receivers, stale=stale, authority=authority)


def install_certificates(shell: RootShell, plan: CertificatePlan, script: str, progress: Callable[[str], None]) -> None:
    """Make what the folder lacks by the rendered script, and give each host its own. Raises ApplyError."""
    host = shell.host
    folder = plan.folder
    if plan.stale:
        progress(f"make the certificates of {', '.join(plan.stale)} in {folder}")
        try:
            os.makedirs(folder, mode=0o700, exist_ok=True)
            for node in plan.stale:
                host.remove(f"{folder}/{node}/{OWN_CERTIFICATE}")
            if plan.authority:
                host.write(f"{folder}/{AUTHORITY}", plan.authority)
            else:
                host.remove(f"{folder}/{AUTHORITY}")
                if not _read(host, f"{folder}/{KEY}"):
                    host.remove(f"{folder}/{KEY}")
        except OSError as error:
            raise ApplyError(
                f"{folder}: cannot write: {error.strerror} (name another folder with --certificates)"
            ) from None
        shell.run(shell.here, script, folder)

    def install(node: str) -> None:
        archive = shell.run(shell.here, 'set -e; cd "$1"; tar -cz etc | base64', f"{folder}/{node}")
        shell.run(node, INSTALL, given=archive)

    shell.on_each(plan.receivers, install)


def _read(host: Host, path: str) -> str:
    try:
        return host.read(path)
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise cannot_read(path, error, "--certificates names the folder of the certificates") from None


def _identify(authorities: str) -> set[tuple[bytes, bytes] | str]:
    """Return the name and the key of each authority in a file; a file that has none stands for itself."""
    return {(each.subject, each.public_key) for each in x509.parse(authorities)} or {authorities}


def _is_same(authority: str, other: str) -> bool:
    return _identify(authority) == _identify(other)


def _is_renewable(authority: str) -> bool:
    """Tell whether the script would renew an authority, given its key."""
    listed = x509.parse(authority)
    return len(listed) == 1 and listed[0].issuer == listed[0].subject and not listed[0].is_timeless


def _ends_soon(host: Host, certificates: str) -> bool:
    now = host.wall_clock()
    return any(early_warnings.find_warning_days(each.ends_at - now) is not None for each in x509.parse(certificates))


def _covers(host: Host, certificate: str, names: str) -> bool:
    """Tell whether a certificate has not ended, and has all of these names."""
    output = _run_openssl(host, "x509", "-noout", "-ext", "subjectAltName", "-checkend", "0", given=certificate)
    return _parse_names(names) <= _parse_names(output)


def _parse_names(text: str) -> set[str]:
    pairs = re.findall(r"(DNS|IP)(?: Address)?:([^\s,]+)", text)
    return {
        name.lower() if kind == "DNS" else str(ipaddress.ip_address(name.partition("%")[0])) for kind, name in pairs
    }


def _is_key_of(host: Host, key_path: str, certificate: str) -> bool:
    public = _run_openssl(host, "pkey", "-pubout", "-passin", "pass:", "-in", key_path)
    return bool(public) and public == _run_openssl(host, "x509", "-noout", "-pubkey", given=certificate)


def _run_openssl(host: Host, *words: str, given: str = "") -> str:
    """Return the output of openssl; nothing if it fails."""
    try:
        return host.run("openssl", *words, given=given, timeout=TIMEOUT_S).out
    except CommandError:
        return ""
