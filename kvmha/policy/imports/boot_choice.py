"""The firmware of an imported guest, what it boots from, and the order of its cards; each with its reason.

The user's word counts first, then the source's, then what is on the disks. Where the source is silent, it is a guess.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.imports.foreign_machine import ANY_DISK, Machine, SourceError, not_valid, with_boot_order, with_uefi
from kvmha.record import Record

BIOS = "bios"
UEFI = "uefi"

NETWORK = "network"
NOTHING = "none"

CANNOT, MAY, SHOULD, CAN = range(4)


class Chance(Record):
    """Whether a firmware boots a disk, and why."""

    rank: int
    reason: str


class EfiLoader(Record):
    """A loader that UEFI finds only by a variable, and its partition; sizes are sectors."""

    path: str
    number: int
    start: int
    size: int
    signature: bytes
    """The GUID of the partition, or the four bytes of an MBR."""


class DiskContent(Record):
    """What the first sectors of a disk tell."""

    bios: Chance
    uefi: Chance
    loader: EfiLoader | None = None
    has_esp: bool = False
    system: str = ""
    """The system that the types of its partitions belong to, if that is neither Linux nor Windows."""
    end: int = 0
    """Bytes up to the end of its last partition."""


class Choice(Record):
    """An answer, and where it comes from."""

    value: str
    reason: str
    is_guess: bool = False


class BootChoice(Choice):
    """The key of a disk, NETWORK or NOTHING."""

    target: str = ""


class Interface(Record):
    """A network card, by its old hypervisor's name."""

    key: str
    mac: str
    bridge: str


class CardOrder(Record):
    """The cards as the guest counts them."""

    order: tuple[Interface, ...]
    reason: str
    is_guess: bool


def choose_firmware(machine: Machine, contents: Mapping[str, DiskContent], wanted: str) -> tuple[Machine, Choice]:
    """Return a machine with its firmware; ``wanted`` is the value of firmware=."""
    own = UEFI if machine.is_uefi else BIOS
    if wanted:
        choice = Choice(value=wanted, reason="as firmware= says")
    elif machine.is_firmware_named:
        choice = Choice(value=own, reason=machine.firmware_reason)
    else:
        named = [contents[key] for key in machine.boot_order if key in contents]
        disks = [disk for disk in named if disk.bios.rank or disk.uefi.rank][:1] or list(contents.values())
        bios = max((disk.bios.rank for disk in disks), default=CANNOT)
        uefi = max((disk.uefi.rank for disk in disks), default=CANNOT)
        if uefi > bios and not (bios and machine.firmware_reason):
            choice = Choice(value=UEFI, reason="the source names none, and its disks boot with UEFI", is_guess=True)
        elif machine.firmware_reason:
            choice = Choice(value=BIOS, reason=machine.firmware_reason)
        else:
            found = ", and its disks boot with " + ("both" if uefi else "BIOS") if bios else ""
            choice = Choice(value=BIOS, reason=f"the source names none{found}", is_guess=True)
    if choice.value == own:
        return machine, choice
    if choice.value == UEFI:
        return with_uefi(machine, is_secure=False), choice
    return machine.replace(is_uefi=False, has_secure_boot=False, has_enrolled_keys=False, variables=None), choice


def choose_for_disk(content: DiskContent) -> Choice:
    """Return the firmware of a new guest with this one disk: BIOS, unless UEFI has the better chance."""
    if content.uefi.rank > content.bios.rank:
        return Choice(value=UEFI, reason=f"its image has {content.uefi.reason}, and {content.bios.reason}")
    return Choice(value=BIOS, reason=f"its image has {content.bios.reason}", is_guess=content.bios.rank < SHOULD)


def choose_boot(machine: Machine, contents: Mapping[str, DiskContent], wanted: str) -> tuple[Machine, BootChoice]:
    """Return a machine that boots; ``wanted`` is the value of boot=. Raises SourceError if none of its disks can."""
    refuse_unknown_boot(machine, wanted)
    cards = [card.key for card in machine.cards]
    cds = [drive.key for drive in machine.drives if drive.is_cdrom]
    chances = {drive.key: _judge(machine, contents[drive.key]) for drive in machine.disks}
    order = [key for key in machine.boot_order if key in (*chances, *cards, *cds, ANY_DISK)]
    if wanted:
        first = {NETWORK: [key for key in (*order, *cards) if key in cards], NOTHING: []}.get(wanted, [wanted])
        return with_boot_order(machine, (*first, *order)), BootChoice(value=wanted, reason="as boot= says")
    at = next((at for at, key in enumerate(order) if key in chances or key == ANY_DISK), None)
    # Proxmox ends every order with a card, which says nothing.
    ahead = [key for key in order[: 1 if at is None else at] if key in cards]
    is_disk_wanted = at is not None or not ahead
    if is_disk_wanted and any(chance.rank for chance in chances.values()):
        choice = _choose_disk(machine, chances, [key for key in order if key in chances])
        order.insert(at or 0, choice.value)
        reason = choice.reason + (f"; the network is tried before it, by {', '.join(ahead)}" if ahead else "")
        return with_boot_order(machine, order), choice.replace(reason=reason)
    if ahead:
        return with_boot_order(machine, order), BootChoice(value=NETWORK, reason=f"{ahead[0]}, {machine.boot_reason}")
    if chances:
        raise _unbootable(machine, contents, chances)
    if cards:
        return with_boot_order(machine, (*order, *cards)), BootChoice(
            value=NETWORK, reason="it has no disk", is_guess=True
        )
    return machine, BootChoice(value=NOTHING, reason="it has no disk, and no network interface")


def refuse_unknown_boot(machine: Machine, wanted: str) -> None:
    """Raise SourceError for a value of boot= that the machine has no device for."""
    known = (*(drive.key for drive in machine.disks), *([NETWORK] if machine.cards else []), NOTHING)
    if wanted and wanted not in known:
        raise not_valid("boot", wanted, ", ".join(known))


def _judge(machine: Machine, content: DiskContent) -> Chance:
    if not machine.is_uefi:
        return content.bios
    if machine.variables and content.has_esp and not content.uefi.rank:
        return Chance(rank=MAY, reason="no known loader in its EFI system partition")
    return content.uefi


def _choose_disk(machine: Machine, chances: Mapping[str, Chance], named: list[str]) -> BootChoice:
    able = [key for key, chance in chances.items() if chance.rank]
    key = next((key for key in named if key in able), None) or max(able, key=lambda key: chances[key].rank)
    if named[:1] == [key] or len(chances) == 1:
        reason = machine.boot_reason if named else "its only disk"
        return BootChoice(
            value=key, reason=reason + (f"; but it has {chances[key].reason}" if chances[key].rank == MAY else "")
        )
    told = f"the source names {named[0]}, which has {chances[named[0]].reason}" if named else "the source names none"
    others = [other for other in able if other != key]
    found = f"{', '.join(others)} may boot too" if others else "no other disk can boot"
    return BootChoice(value=key, reason=f"{told}; {key} has {chances[key].reason}, and {found}", is_guess=True)


def _unbootable(machine: Machine, contents: Mapping[str, DiskContent], chances: Mapping[str, Chance]) -> SourceError:
    own, other = (UEFI, BIOS) if machine.is_uefi else (BIOS, UEFI)
    able = [key for key in chances if (contents[key].bios if machine.is_uefi else contents[key].uefi).rank]
    remedies = [f"add firmware={other}, with which {key} can boot" for key in able[:1]]
    if machine.cards:
        remedies.append("add boot=network if it boots from the network")
    remedies.append(f"add boot={next(iter(chances))} or boot=none to import it all the same")
    found = "; ".join(f"{key} has {chance.reason}" for key, chance in chances.items())
    return SourceError(f"none of its disks can boot with {own.upper()}: {found} ({'; '.join(remedies)})")


def order_cards(machine: Machine, wanted: str) -> Machine:
    """Return a machine with its cards in the order of interfaces=, if that is given. Raises SourceError."""
    if not wanted:
        return machine
    cards = {card.key: card for card in machine.cards}
    keys = wanted.split(",")
    if any(card.address for card in machine.cards):
        raise SourceError(
            "interfaces: the order cannot be changed, as they keep their PCI addresses (leave the field out)"
        )
    if sorted(keys) != sorted(cards):
        raise not_valid("interfaces", wanted, f"each of {','.join(cards) or 'its network interfaces'} once")
    return machine.replace(
        cards=tuple(cards[key] for key in keys), cards_reason="as interfaces= says", are_cards_guessed=False
    )


def describe_cards(machine: Machine) -> CardOrder:
    """Return the order of the cards of a machine that is on its bridges."""
    order = tuple(Interface(key=card.key, mac=card.mac, bridge=card.network) for card in machine.cards)
    if len(order) < 2:
        return CardOrder(order=order, reason="", is_guess=False)
    return CardOrder(order=order, reason=machine.cards_reason, is_guess=machine.are_cards_guessed)
