"""What ``kvmha guest create`` is told of a new guest, read from its ``field=value`` arguments."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

from kvmha.actions.guest_config import guest_ports, guest_processor
from kvmha.actions.guest_config.guest_fields import split_arguments
from kvmha.actions.guest_config.machine_fields import EXPECTED, not_valid, parse_memory, parse_vcpus
from kvmha.errors import UserError
from kvmha.features.guests import first_login, seed
from kvmha.policy.values import units
from kvmha.record import Record
from kvmha.remedy import about, advise

REQUIRED = ("memory", "vcpu", "disk", "network")

MOST_BYTES = 1_000_000 * units.TIB

BOOLEANS = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}


class NewGuest(Record):
    """A guest that is to be made."""

    name: str
    memory_mib: int
    vcpus: int
    disk: str
    network: str
    image: str
    iso: str
    size: int | None
    """Bytes."""
    os: str
    fields: tuple[str, ...]
    """The arguments that are fields of cluster.yaml."""
    firmware: str = ""
    """bios or uefi; empty, like None for the next two, leaves it to what the operating system needs."""
    has_secure_boot: bool | None = None
    has_tpm: bool | None = None
    pool_size: int = 0
    """Bytes, if the disk is a new one in a pool."""
    pool: str = ""
    processor: Mapping[str, str] = {}
    """Its cpu and its machine, as far as they are given."""
    drivers: str = ""
    vlan: int = 0
    seed: Mapping[str, str] = {}
    """The fields for cloud-init, as far as they are given."""

    @property
    def has_seed(self) -> bool:
        """Tell whether cloud-init is given something."""
        return bool(self.seed)


def parse(name: str, assignments: Iterable[str]) -> NewGuest:
    """Return the guest that the arguments describe. Raises UserError."""
    values, fields = split_arguments(name, _split_networks(assignments), EXPECTED)
    _refuse_combination(name, values)
    guest_processor.refuse_bad_values(name, values)
    size = _parse_size(name, "size", values["size"]) if "size" in values else None
    firmware = values.get("firmware", "")
    has_secure_boot = _boolean(name, "secure-boot", values)
    if firmware not in ("", "bios", "uefi"):
        raise not_valid(name, "firmware", firmware)
    if firmware == "bios" and has_secure_boot:
        raise UserError(about(name, "secure-boot: not with firmware=bios (expected firmware=uefi)"))
    return NewGuest(
        firmware="uefi" if has_secure_boot else firmware,
        has_secure_boot=has_secure_boot,
        has_tpm=_boolean(name, "tpm", values),
        processor={field: values[field] for field in guest_processor.FIELDS if field in values},
        name=name,
        memory_mib=parse_memory(name, values["memory"]),
        vcpus=parse_vcpus(name, values["vcpu"]),
        pool_size=_parse_pool_size(name, values),
        pool=values.get("pool", ""),
        disk=values["disk"],
        network=values["network"],
        image=values.get("image", ""),
        iso=values.get("iso", ""),
        size=size,
        os=values.get("os", ""),
        fields=fields,
        drivers=values.get("drivers", ""),
        vlan=guest_ports.parse_vlan(name, values["vlan"]) if "vlan" in values else 0,
        seed={field: values[field] for field in seed.FIELDS if field in values},
    )


def _split_networks(assignments: Iterable[str]) -> Iterator[str]:
    """Yield the arguments, network=br0,vlan=20 as two."""
    for assignment in assignments:
        yield from re.split(r"[, ]+(?=vlan=)", assignment) if assignment.startswith("network=") else [assignment]


def _parse_pool_size(name: str, values: dict[str, str]) -> int:
    """Return the bytes of a disk that is given by its size, else 0. No DRBD resource begins with a digit."""
    disk = values["disk"]
    if "/" in disk or not disk[0].isdigit():
        if "pool" in values:
            raise UserError(
                about(name, f"pool: cannot be used with disk={disk} (expected a size there, such as disk=40G)")
            )
        return 0
    if "size" in values:
        raise UserError(about(name, f"size: cannot be used with disk={disk}, which is a size (leave size out)"))
    return _parse_size(name, "disk", disk)


def _parse_size(name: str, field: str, text: str) -> int:
    try:
        size = units.parse_size(text)
    except ValueError:
        size = 0
    if not units.MIB <= size < MOST_BYTES:
        raise not_valid(name, field, text)
    return size


def _refuse_combination(name: str, values: dict[str, str]) -> None:
    for field in REQUIRED:
        if field not in values:
            raise UserError(about(name, f"{field}: missing (expected {field}=, {EXPECTED[field]})"))
    if ("image" in values) == ("iso" in values):
        problem = "image and iso: both given" if "image" in values else "neither image nor iso is given"
        raise UserError(about(name, f"{problem} (expected image=, {EXPECTED['image']}, or iso=, {EXPECTED['iso']})"))
    if "drivers" in values and "iso" not in values:
        raise UserError(
            about(name, "drivers: only for an installer"),
            "add iso=, or use " + advise(f"kvmha guest cdrom {name}") + " afterwards",
        )
    for field in (field for field in ("vlan", *first_login.NETWORK_FIELDS) if field in values):
        if values["network"] == "none":
            raise UserError(about(name, f"{field}: cannot be used with network=none (expected a bridge there)"))
    for field in seed.FIELDS:
        if "iso" in values and field in values:
            raise UserError(about(name, f"{field}: not used by an installer (it only works with image=)"))


def _boolean(name: str, field: str, values: dict[str, str]) -> bool | None:
    if field in values and values[field].lower() not in BOOLEANS:
        raise not_valid(name, field, values[field])
    return BOOLEANS.get(values.get(field, "").lower())
