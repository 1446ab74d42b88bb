"""What a host has before kvmha changes it: a cluster or none, its programs, addresses and certificates."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterable
from typing import Final, Literal

from kvmha.errors import UserError
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.root_shell import RootShell
from kvmha.policy.networks.network_links import normalize_address
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.files import FIREWALL_RULES, JOINING
from kvmha.tools import drbd
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import CIB_FILE, cib
from kvmha.tools.pacemaker.cib import configuration_items

AUTHORITY = "/etc/pki/CA/cacert.pem"
CERTIFICATE = "/etc/pki/libvirt/servercert.pem"
INSTALL_MARK = "/etc/pki/libvirt/kvmha-installing"
"""From before the first new certificate is in its place until libvirt has read them all."""

# The arguments are programs. A configuration that is cut off cannot be parsed, and so counts as one in use.
SURVEY = f"""\
tell() {{ printf 'survey %s ' "$1"; base64 --wrap=0; echo; }}
exec 2>/dev/null
id -u | tell user
uname -n | tell name
cat {corosync_conf.PATH} | tell conf
dpkg-query --show --showformat='${{Conffiles}}' corosync | tell conffiles
sha256sum </etc/corosync/authkey | tell key
head -c 100000 {CIB_FILE} | tell cib
cat {JOINING.path} | tell mark
head -c 1 {FIREWALL_RULES.path} | tell firewall
for unit in corosync corosync-qdevice firewalld pacemaker pcsd sbd; do
    systemctl --quiet is-active $unit && echo $unit
done | tell active
for program; do command -v "$program" >/dev/null && echo "$program"; done | tell programs
ip -oneline address | tell addresses
cat /etc/hosts | tell names
{{ cat {drbd.MODULE_VERSION} || modinfo --field version drbd; }} | tell drbd
cat {AUTHORITY} | tell authority
{{ cd /etc/pki/libvirt && test -s clientcert.pem -a -s private/serverkey.pem -a -s private/clientkey.pem &&
    test ! -e {INSTALL_MARK} && cat {CERTIFICATE}; }} | tell certificate
"""

HostState = Literal["bare", "member", "foreign"]
BARE: Final = "bare"
MEMBER: Final = "member"
FOREIGN: Final = "foreign"


class HostSurvey(Record):
    """What a host has; a text is empty for a file that is missing."""

    node: str
    host_name: str = ""
    conf: str = ""
    """corosync.conf."""
    is_conf_of_package: bool = False
    """That file is, byte by byte, the one that Debian's package corosync brings."""
    key_digest: str = ""
    is_in_use: bool = False
    """Pacemaker's saved configuration has anything that Pacemaker does not write by itself."""
    joins: str = ""
    """The cluster's name and the verb of a kvmha node that was interrupted."""
    active: frozenset[str] = frozenset()
    programs: frozenset[str] = frozenset()
    addresses: frozenset[str] = frozenset()
    names: str = ""
    """/etc/hosts."""
    drbd_version: str = ""
    authority: str = ""
    certificate: str = ""
    """That of libvirt; empty too if a key is missing, or an installation was interrupted."""
    has_own_firewall: bool = False
    """kvmha has given it its table for nftables."""

    @property
    def ring(self) -> corosync_conf.Section:
        """Its corosync.conf, parsed. Raises UserError."""
        try:
            return corosync_conf.parse(self.conf)
        except corosync_conf.CorosyncConfError as error:
            raise UserError(about(self.node, f"{corosync_conf.PATH}: {error}")) from None

    @property
    def cluster(self) -> str:
        """The name of its cluster."""
        return self.ring.section("totem").value("cluster_name")

    def state(self, cluster: str) -> HostState:
        """Return what it is to that cluster. A BARE host has no cluster, or only Debian's untouched placeholder."""
        if not self.conf or self.is_conf_of_package:
            return FOREIGN if self.is_in_use else BARE
        return MEMBER if self.cluster == cluster else FOREIGN

    def describe_foreign(self) -> str:
        """Return why a FOREIGN host is left alone."""
        remedy = advise("pcs cluster destroy", node=self.node, place=f"on {self.node}", condition="if nobody needs it:")
        if not self.conf:
            return with_remedy(f"{self.node}: has the configuration of an earlier cluster: {CIB_FILE}", remedy)
        if self.is_conf_of_package:
            return with_remedy(f"{self.node}: its cluster {self.cluster} has resources or settings", remedy)
        return with_remedy(f"{self.node}: in another cluster: {self.cluster or 'without a name'}", remedy)


def survey_hosts(shell: RootShell, programs: Iterable[str]) -> dict[str, HostSurvey]:
    """Ask all described hosts, also for these programs. Raises UserError."""
    names = sorted(programs)
    try:
        return shell.on_each(shell.names, lambda node: parse_survey(node, shell.run(node, SURVEY, *names)))
    except ApplyError as error:
        raise UserError(str(error)) from None


def parse_survey(node: str, output: str) -> HostSurvey:
    """Read what SURVEY prints, among whatever a login prints. Raises UserError."""
    rows = (line.split(" ") for line in output.splitlines())
    raw = {row[1]: base64.b64decode(row[2]) for row in rows if len(row) == 3 and row[0] == "survey"}
    if "certificate" not in raw or raw["user"].strip() != b"0":
        raise UserError(about(node, "commands do not run as root there (run this as root)"))
    text = {name: content.decode(errors="replace") for name, content in raw.items()}
    digest = hashlib.md5(raw["conf"], usedforsecurity=False).hexdigest()
    addresses = (line.split() for line in text["addresses"].splitlines())
    return HostSurvey(
        node=node,
        host_name=text["name"].strip(),
        conf=text["conf"],
        is_conf_of_package=f"{corosync_conf.PATH} {digest}" in text["conffiles"],
        key_digest=text["key"],
        is_in_use=_is_in_use(text["cib"]),
        joins=text["mark"].strip(),
        active=frozenset(text["active"].split()),
        programs=frozenset(text["programs"].split()),
        addresses=frozenset(normalize_address(words[3].partition("/")[0]) for words in addresses if len(words) > 3),
        names=text["names"],
        drbd_version=text["drbd"].strip(),
        authority=text["authority"],
        certificate=text["certificate"],
        has_own_firewall=bool(text["firewall"]),
    )


def _is_in_use(saved: str) -> bool:
    try:
        return bool(saved) and any(item.fields for item in configuration_items.items(cib.parse(saved)).values())
    except UserError:
        return True
