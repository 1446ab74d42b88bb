"""corosync.conf as one item with fields, to be compared like the rest of the configuration."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Mapping

from kvmha.tools.corosync import corosync_conf, corosync_edits
from kvmha.tools.corosync.corosync_conf import Section
from kvmha.tools.pacemaker.cib.configuration_items import COROSYNC, Item
from kvmha.tools.pacemaker.cib.difference import Comparison, Difference, FieldChange

ID = "corosync.conf"

IGNORED_KEYS = (
    "version",
    "config_version",
    "cluster_uuid",
    "clear_node_high_bit",
    "ip_version",
    "transport",
    "secauth",
)
"""Keys of totem that do not affect how the cluster behaves, or that pcs writes for itself."""

RELOADED_KEYS = (
    "token",
    "token_coefficient",
    "token_retransmits_before_loss_const",
    "hold",
    "join",
    "consensus",
    "max_messages",
)
"""Keys of totem that corosync reloads while it runs (corosync.conf(5)), by pcs cluster config update."""

RELOADED_LINK_KEYS = ("knet_ping_interval", "knet_ping_timeout", "knet_pong_count")
"""Keys of a link that it reloads too (exec/totemknet.c). They go with the token: a link must fail before that does."""

RELOADED_DEVICE_KEYS = ("heuristics.mode", "heuristics.timeout", "heuristics.exec_kvmha")
"""Keys of the quorum device that corosync-qdevice takes over from a reload (qdevices/qdevice-cmap.c)."""

MAX_LINKS = 8

NODE = "node "
"""Begins the fields of a node."""

DEVICE_MODEL = "quorum device.model"
"""Comes and goes with the quorum device."""

DEVICE_DEFAULTS = {
    "timeout": "10000",
    "sync_timeout": "30000",
    "net.port": "5403",
    "net.algorithm": "ffsplit",
    "net.tie_breaker": "lowest",
}
"""What holds of a quorum device where a file is silent (corosync-qdevice(8))."""


def items(text: str | None) -> dict[str, Item]:
    """Return the item of a corosync.conf; nothing where there is none. Raises CorosyncConfError."""
    if text is None:
        return {}
    return {ID: Item(id=ID, kind=COROSYNC, title=ID, fields=fields(corosync_conf.parse(text)))}


def fields(root: Section) -> dict[str, str]:
    """Return the settings of a file under dotted names; nodes by their names, links by their numbers."""
    totem = root.section("totem")
    quorum = root.section("quorum")
    values = {f"totem.{key}": value for key, value in totem.values if key not in IGNORED_KEYS}
    # What a file leaves out differs from nothing that says the same.
    is_secure = totem.is_yes("secauth")
    values.setdefault("totem.link_mode", "passive")
    values.setdefault("totem.crypto_cipher", "aes256" if is_secure else "none")
    values.setdefault("totem.crypto_hash", "sha256" if is_secure else "none")
    for number, link in enumerate(totem.all("interface")):
        link_number = link.value("linknumber", str(number))
        values.update({f"link {link_number}.{key}": value for key, value in link.values if key != "linknumber"})
    values.update({f"quorum.{key}": value for key, value in quorum.values})
    if quorum.is_yes("two_node"):
        # two_node implies it (votequorum(5)), and pcs does not write it.
        values.setdefault("quorum.wait_for_all", "1")
    device = quorum.section("device")
    if device.line:
        values.update({f"quorum device.{key}": value for key, value in DEVICE_DEFAULTS.items()})
        if device.section("net").value("algorithm", "ffsplit") == "ffsplit":
            values["quorum device.votes"] = "1"
    values.update({f"quorum device.{key}": value for key, value in device.values})
    for model in device.sections:
        values.update({f"quorum device.{model.name}.{key}": value for key, value in model.values})
    for node in root.section("nodelist").all("node"):
        name = node.value("name") or node.value("ring0_addr")
        values.update({f"node {name}.{key}": value for key, value in node.values if key != "name"})
    return values


def list_changes(differences: Iterable[Difference]) -> list[FieldChange]:
    """Return the changes of corosync.conf among differences."""
    return [change for each in differences if each.item.kind == COROSYNC for change in each.fields]


def with_begun(comparison: Comparison, begun: Collection[str]) -> Comparison:
    """Return a comparison in which the fields that an interrupted run has changed do not count as changed by hand."""
    has_links = any(map(is_address, begun))

    def correct(difference: Difference) -> Difference:
        own = [each for each in difference.kept if each.field in begun or (has_links and is_address(each.field))]
        kept = tuple(each for each in difference.kept if each not in own)
        return difference.replace(fields=(*difference.fields, *own), kept=kept)

    differences = (correct(each) if each.item.kind == COROSYNC else each for each in comparison.differences)
    return comparison.replace(differences=tuple(differences))


def is_address(field: str) -> bool:
    """Tell whether a field is the address of a node on a link."""
    return field.startswith(NODE) and corosync_conf.parse_link_number(field.rpartition(".")[2]) is not None


def is_name(address: str | None) -> bool:
    """Tell whether a link has a host name in the place of an address."""
    try:
        ipaddress.ip_address(address or "::")
    except ValueError:
        return True
    return False


def list_addresses(text: str) -> set[str]:
    """Return the addresses on all links of a corosync.conf, but no host names. Raises CorosyncConfError."""
    values = (value for name, value in fields(corosync_conf.parse(text)).items() if is_address(name))
    return {str(ipaddress.ip_address(value)) for value in values if not is_name(value)}


def list_fixed(changes: Mapping[str, str | None]) -> list[str]:
    """Return those of the changed fields that kvmha cannot give a running corosync, but for those of the nodes."""
    reloaded = find_reloaded({name: value for name, value in changes.items() if not is_address(name)})
    prefixes = (NODE, "quorum") if changes.get(DEVICE_MODEL) else (NODE,)
    return [name for name in changes if name not in reloaded and not name.startswith(prefixes)]


def find_reloaded(changes: Mapping[str, str | None]) -> dict[str, str | None]:
    """Return those of the changed fields that corosync reloads while it runs."""
    keys: dict[str, tuple[str, ...]] = {"totem": RELOADED_KEYS}
    # They come and go with the device, and suit one algorithm.
    if not {DEVICE_MODEL, "quorum device.net.algorithm"} & changes.keys():
        keys["quorum device"] = RELOADED_DEVICE_KEYS
    for number in map(str, range(MAX_LINKS)):
        # A link whose addresses are still to be changed may not exist.
        if not any(name.endswith(f".ring{number}_addr") for name in changes):
            keys[f"link {number}"] = RELOADED_LINK_KEYS
    return {
        name: value for name, value in changes.items() if name.partition(".")[2] in keys.get(name.partition(".")[0], ())
    }


def replace_fields(text: str, changes: Mapping[str, str | None]) -> str:
    """Return a corosync.conf with these fields of totem, its links and the heuristics. Raises CorosyncConfError."""
    for name, value in changes.items():
        section, _, key = name.partition(".")
        if section == "totem":
            text = corosync_edits.replace_totem(text, {key: value})
        elif section == "quorum device":
            text = corosync_edits.replace_heuristics(text, {key.removeprefix("heuristics."): value})
        else:
            text = corosync_edits.replace_link(text, section.removeprefix("link "), {key: value})
    return text
