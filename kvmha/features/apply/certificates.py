"""The certificates by which guests migrate: which hosts need one, and their making by libvirt/certificates.sh.

Invariant: a host's certificate is replaced only by one of the same authority, unless all are to be replaced.
"""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Callable, Mapping

from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.description.host_network import certificate_names
from kvmha.errors import UserError, cannot_read
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.host_survey import HostSurvey
from kvmha.features.apply.root_shell import RootShell
from kvmha.host import CommandError, Host
from kvmha.record import Record
from kvmha.remedy import about

TIMEOUT_S = 120.0

KEY = "ca-key.pem"
AUTHORITY = "ca-cert.pem"
# Names in the folder of certificates.sh, and in the folder of each node there.
OWN_AUTHORITY = "etc/pki/CA/cacert.pem"
OWN_CERTIFICATE = "etc/pki/libvirt/servercert.pem"

REPLACE_ALL = "--replace-certificates gives all hosts new ones"

# A daemon reads its certificate when it starts; its guests keep running.
INSTALL = """\
set -e
archive=$(cat)
for file in $(printf %s "$archive" | base64 --decode | tar -tz | grep '[.]pem$'); do
    if [ -e "/$file" ] && [ ! -e "/$file.before-kvmha" ]; then cp -p "/$file" "/$file.before-kvmha"; fi
done
printf %s "$archive" | base64 --decode | tar -C / -xz --no-same-owner --no-overwrite-dir
sync --file-system /etc/pki
for daemon in libvirtd virtproxyd; do
    if systemctl --quiet is-active "$daemon-tls.socket"; then systemctl try-restart "$daemon.service"; fi
done
"""


class CertificatePlan(Record):
    """Which hosts get a certificate from a folder."""

    folder: str
    receivers: tuple[str, ...] = ()
    stale: tuple[str, ...] = ()
    """The hosts for which the folder has no valid one."""
    authority: str = ""
    """The authority's certificate; empty if it is still to be made."""


def plan_certificates(
    host: Host, description: ClusterDescription, surveys: Mapping[str, HostSurvey], folder: str, *, replaces_all: bool
) -> CertificatePlan:
    """Return which hosts need a certificate. Raises UserError if none can be made that the other hosts would trust."""
    if description.migration.transport != "tls":
        return CertificatePlan(folder=folder)
    names = certificate_names(description)
    authority = _read(host, f"{folder}/{AUTHORITY}")
    has_key = bool(_read(host, f"{folder}/{KEY}"))
    equipped = {node: survey for node, survey in surveys.items() if survey.certificate and survey.authority}
    if replaces_all:
        authority = authority if has_key else ""
        kept = [node for node, survey in equipped.items() if authority and survey.authority == authority]
    else:
        kept = list(equipped)
        in_use = {survey.authority for survey in equipped.values()}
        if len(in_use) > 1 and not all(authority and authority in each for each in in_use):
            if len(kept) < len(surveys):
                raise UserError(about(", ".join(kept), f"have certificates of different authorities ({REPLACE_ALL})"))
            return CertificatePlan(folder=folder)
        authority = next((each for each in in_use if not authority or authority not in each), authority)
    can_sign = has_key and (not authority or _is_key_of(host, f"{folder}/{KEY}", authority))
    # A name that is missing fails migrations, as after a new migration_address.
    outdated = [node for node in kept if can_sign and not _covers(host, equipped[node].certificate, names[node])]
    receivers = tuple(node for node in surveys if node not in kept or node in outdated)
    if not receivers:
        return CertificatePlan(folder=folder)
    stale = tuple(node for node in receivers if not _is_ready(host, f"{folder}/{node}", authority, names[node]))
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


def _is_ready(host: Host, folder: str, authority: str, names: str) -> bool:
    """Tell whether a node's folder is whole, and of this authority. The script removes NODE.key last."""
    if not authority or host.exists(f"{folder}.key") or _read(host, f"{folder}/{OWN_AUTHORITY}") != authority:
        return False
    return _covers(host, _read(host, f"{folder}/{OWN_CERTIFICATE}"), names)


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
