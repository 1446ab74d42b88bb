"""corosync.conf as one item with fields, to be compared like the rest of the configuration."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.tools.corosync import corosync_conf
from kvmha.tools.corosync.corosync_conf import Section
from kvmha.tools.pacemaker.cib.configuration_items import COROSYNC, Item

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
    for number, link in enumerate(totem.all("interface")):
        link_number = link.value("linknumber", str(number))
        values.update({f"link {link_number}.{key}": value for key, value in link.values if key != "linknumber"})
    values.update({f"quorum.{key}": value for key, value in quorum.values})
    if quorum.is_yes("two_node"):
        # two_node implies it (votequorum(5)), and pcs does not write it.
        values.setdefault("quorum.wait_for_all", "1")
    device = quorum.section("device")
    values.update({f"quorum device.{key}": value for key, value in device.values})
    for model in device.sections:
        values.update({f"quorum device.{model.name}.{key}": value for key, value in model.values})
    for node in root.section("nodelist").all("node"):
        name = node.value("name") or node.value("ring0_addr")
        values.update({f"node {name}.{key}": value for key, value in node.values if key != "name"})
    return values


def find_reloaded(changes: Mapping[str, str | None]) -> dict[str, str | None]:
    """Return those of the changed fields that corosync reloads while it runs."""
    keys: dict[str, tuple[str, ...]] = {"totem": RELOADED_KEYS}
    # They come and go with the device, and suit one algorithm.
    if not {"quorum device.model", "quorum device.net.algorithm"} & changes.keys():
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
            text = corosync_conf.replace_totem(text, {key: value})
        elif section == "quorum device":
            text = corosync_conf.replace_heuristics(text, {key.removeprefix("heuristics."): value})
        else:
            text = corosync_conf.replace_link(text, section.removeprefix("link "), {key: value})
    return text
