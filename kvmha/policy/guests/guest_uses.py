"""What guests use, and where the uses of two guests conflict: disks, addresses, ports, devices."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from kvmha.record import Record

# The uses of storage: alone, as <shareable/>, as <readonly/>, and as what lies below a disk.
WRITES = "writes"
SHARES = "shares"
READS = "reads"
STANDS_ON = "stands on"

# The other uses: a MAC address, and what a node has only once, such as a port or a device.
ADDRESS = "address"
ON_NODE = "on node"

SAME_DISK = "same-disk"
BELOW_DISK = "below-disk"
READ_DISK = "read-disk"
SAME_ADDRESS = "same-mac"
SAME_ON_NODE = "same-port-or-device"

CODES = {
    (WRITES, WRITES): SAME_DISK,
    (WRITES, SHARES): SAME_DISK,
    (WRITES, STANDS_ON): BELOW_DISK,
    (SHARES, STANDS_ON): BELOW_DISK,
    (WRITES, READS): READ_DISK,
    (ADDRESS, ADDRESS): SAME_ADDRESS,
    (ON_NODE, ON_NODE): SAME_ON_NODE,
}
"""The code of the conflict, by the kinds of two uses of one thing."""

REMEDIES = {
    SAME_DISK: "give each guest a separate disk, or mark both disks <shareable/> if the guests are made to share one",
    BELOW_DISK: "no guest may write to the backing image or device of another disk: give the writing guest a copy",
    READ_DISK: "QEMU starts only one of the two guests, unless both disks are <shareable/>",
    SAME_ADDRESS: "leave <mac> out, and the interface gets a new address",
    SAME_ON_NODE: "change one definition, as by autoport='yes', or keep the guests apart by never_with",
}


class Use(Record):
    """One thing that a guest uses."""

    use: str
    label: str
    """What the definition calls it."""
    keys: tuple[str, ...]
    """All names that it has on the node that was asked."""
    start: int = 0
    end: int = 0
    """The part that is used, of a disk with a slice; 0 for up to its end."""


class Conflict(Record):
    """Two uses that do not go together; the two guests may be the same."""

    code: str
    guest: str
    label: str
    other: str
    other_label: str

    @property
    def said(self) -> str:
        """What is wrong, in words that follow the name of ``guest``."""
        alias = "" if self.label == self.other_label else f" as {self.other_label}"
        if self.guest == self.other and self.code != BELOW_DISK:
            return f"has {self.label} twice{f', once{alias}' if alias else ''}"
        return {
            SAME_DISK: f"{self.label} is a disk of {self.other}{alias}",
            BELOW_DISK: f"writes to {self.label}, and {self.other_label} of {self.other} is based on that disk",
            READ_DISK: f"writes to {self.label}, and {self.other} reads that disk{alias}",
            SAME_ADDRESS: f"has the {self.label} of {self.other}",
            SAME_ON_NODE: f"cannot run beside {self.other}: both need {self.label}",
        }[self.code]

    def seen_from(self, guest: str) -> Conflict:
        """Return the same with this guest first, where the order means nothing."""
        if guest != self.other or self.code in (BELOW_DISK, READ_DISK):
            return self
        return self.replace(guest=self.other, label=self.other_label, other=self.guest, other_label=self.label)


def find_conflicts(uses: Mapping[str, Sequence[Use]]) -> tuple[Conflict, ...]:
    """Return the conflicts among the uses of guests, by name; each once, in the order of the names."""
    by_key: dict[str, dict[str, list[tuple[str, Use]]]] = {}
    for guest in sorted(uses):
        for used in uses[guest]:
            for key in used.keys:
                by_key.setdefault(key, {}).setdefault(used.use, []).append((guest, used))
    return tuple(dict.fromkeys(conflict for by_use in by_key.values() for conflict in _compare(by_use)))


def _compare(by_use: Mapping[str, Sequence[tuple[str, Use]]]) -> Iterator[Conflict]:
    for (use, other_use), code in CODES.items():
        for number, (guest, used) in enumerate(by_use.get(use, ())):
            for other, other_used in by_use.get(other_use, ())[: number if use == other_use else None]:
                if not (0 < used.end <= other_used.start or 0 < other_used.end <= used.start):
                    yield Conflict(code=code, guest=guest, label=used.label, other=other, other_label=other_used.label)
