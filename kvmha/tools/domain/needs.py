"""Networks, devices, disks and CPU features that a domain definition needs on its node (libvirt's formatdomain)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from xml.etree.ElementTree import Element

from kvmha.policy.guests import normalize
from kvmha.policy.guests.guest_needs import GuestNeeds
from kvmha.tools.domain import parse_number, parse_tree
from kvmha.tools.domain.disks import read_disks
from kvmha.tools.domain.host_devices import list_host_devices, name_source
from kvmha.tools.domain.memory import parse_vcpus

DRBD = "/dev/drbd"
"""How the devices of DRBD begin; where these are current is told by promotion scores."""

DEFAULT_MENU_S = 2.5
"""Seconds for which SeaBIOS shows its menu where nobody says how long (DEFAULT_BOOTMENU_WAIT in its src/boot.c)."""


def parse(xml: str) -> GuestNeeds:
    """Return the needs that a definition names; pages and memory are not among them. Raises DomainXmlError."""
    domain = parse_tree(xml)
    return GuestNeeds(
        vcpus=parse_vcpus(xml),
        features=_unique(_features(domain)),
        devices=_unique(find_host_devices(domain, is_needed=True)),
        networks=_unique(_networks(domain)),
        storage=_unique(_storage(domain)),
        tries_network_first=_tries_network_first(domain),
        boot_menu_s=_boot_menu_s(domain),
    )


def _tries_network_first(domain: Element) -> bool:
    """Tell whether a network card comes before a disk in the order of boot devices, of either sort."""
    cards = [card for card in domain.findall("devices/interface") if _has_boot_program(card)]
    if domain.find("os/kernel") is not None or not cards:
        return False
    order = [boot.get("dev", "") for boot in domain.findall("os/boot")]
    if order:
        return {"network", "hd"} <= {*order} and order.index("network") < order.index("hd")
    card_order, disk_order = (
        [parse_number(boot.get("order", "")) for device in devices for boot in device.findall("boot")]
        for devices in (cards, domain.findall("devices/disk[boot]"))
    )
    # Without a disk in it, the guest lives from the network.
    return bool(card_order and disk_order) and min(card_order) < min(disk_order)


def _has_boot_program(card: Element) -> bool:
    rom = card.find("rom")
    return rom is None or (rom.get("enabled") != "no" and rom.get("bar") != "off")


def _boot_menu_s(domain: Element) -> float:
    menu = domain.find("os/bootmenu")
    if menu is None or menu.get("enable") != "yes" or domain.find("os/kernel") is not None:
        return 0.0
    return parse_number(menu.get("timeout", "")) / 1000.0 if menu.get("timeout") else DEFAULT_MENU_S


def _unique(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted({name for name in names if name}))


def _features(domain: Element) -> Iterator[str]:
    cpu = domain.find("cpu")
    if cpu is None or cpu.get("mode", "custom") != "custom":
        return
    yield (cpu.findtext("model") or "").strip()
    for feature in cpu.findall("feature"):
        if feature.get("policy", "require") in ("require", "force"):
            yield feature.get("name", "")


def find_host_devices(domain: Element, *, is_needed: bool = False) -> Iterator[str]:
    """Yield the devices that a guest gets of its host; ``is_needed`` leaves out those that it starts without."""
    return filter(None, map(name_source, list_host_devices(domain, is_needed=is_needed)))


def _networks(domain: Element) -> Iterator[str]:
    for kind, attribute in (("bridge", "bridge"), ("network", "network"), ("direct", "dev")):
        for source in domain.findall(f"devices/interface[@type='{kind}']/source"):
            yield source.get(attribute, "")


def _storage(domain: Element) -> Iterator[str]:
    for disk in read_disks(domain):
        path = disk.path or disk.image.pool
        # An image of a CD or a floppy can be ejected, and one that is optional need not be there.
        if not (disk.is_drive or disk.is_optional or path.startswith(DRBD)):
            yield normalize.normalize_path(path)
