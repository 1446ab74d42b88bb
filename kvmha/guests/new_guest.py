"""What ``kvmha guest create`` is told of a new guest, read from its ``field=value`` arguments."""

from __future__ import annotations

import re

from kvmha.cluster import parsers
from kvmha.cluster.fields.resources import GUEST
from kvmha.errors import UserError, no_such
from kvmha.guests.guest_fields import FIXED, FROM_DEFINITION
from kvmha.guests.machine_fields import EXPECTED, check_memory
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

REQUIRED = ("memory", "vcpu", "disk", "network")

OF_CLUSTER_YAML = tuple(field.name for field in GUEST if field.name not in (*FIXED, *FROM_DEFINITION))

SIZE = re.compile(r"([1-9][0-9]{0,5})([MGT])")

UNITS = {"M": 1 << 20, "G": 1 << 30, "T": 1 << 40}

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
    user_data: str
    network_config: str
    os: str
    fields: tuple[str, ...]
    """The arguments that are fields of cluster.yaml."""
    firmware: str = ""
    """bios or uefi; empty, like None for the next two, leaves it to what the operating system needs."""
    has_secure_boot: bool | None = None
    has_tpm: bool | None = None

    @property
    def has_seed(self) -> bool:
        """Tell whether cloud-init is given something."""
        return bool(self.user_data or self.network_config)


def parse(name: str, assignments: Iterable[str]) -> NewGuest:
    """Return the guest that the arguments describe. Raises UserError."""
    try:
        parsers.xml_id(name)
    except ValueError:
        raise UserError(f"{name}: not a guest's name (expected a letter or _, then letters, digits, ., _, -)") from None
    values: dict[str, str] = {}
    fields = []
    for assignment in assignments:
        field, equals, value = assignment.partition("=")
        value = "true" if not equals and field in ("secure-boot", "tpm") else value
        if field not in EXPECTED and field.partition(".")[0] not in OF_CLUSTER_YAML:
            raise no_such("field", field, (*EXPECTED, *OF_CLUSTER_YAML), option=name)
        if not value:
            raise UserError(f"{name}: {field}: no value (expected {field}={EXPECTED.get(field, 'value')})")
        if field in values:
            raise UserError(f"{name}: {field}: given twice, {values[field]} and {value} (expected once)")
        values[field] = value
        fields += [] if field in EXPECTED else [assignment]
    _refuse_combination(name, values)
    size = SIZE.fullmatch(values.get("size", "1M"))
    if size is None:
        raise _not_valid(name, "size", values["size"])
    firmware, has_secure_boot = values.get("firmware", ""), _boolean(name, "secure-boot", values)
    if firmware not in ("", "bios", "uefi"):
        raise _not_valid(name, "firmware", firmware)
    if firmware == "bios" and has_secure_boot:
        raise UserError(f"{name}: secure-boot: not with firmware=bios (expected firmware=uefi)")
    return NewGuest(
        firmware="uefi" if has_secure_boot else firmware, has_secure_boot=has_secure_boot,
        has_tpm=_boolean(name, "tpm", values),
        name=name, memory_mib=check_memory(name, _number(name, "memory", values)),
        vcpus=_number(name, "vcpu", values),
        disk=values["disk"], network=values["network"], image=values.get("image", ""), iso=values.get("iso", ""),
        size=int(size[1]) * UNITS[size[2]] if "size" in values else None, user_data=values.get("user-data", ""),
        network_config=values.get("network-config", ""), os=values.get("os", ""), fields=tuple(fields),
    )  # fmt: skip


def _refuse_combination(name: str, values: dict[str, str]) -> None:
    for field in REQUIRED:
        if field not in values:
            raise UserError(f"{name}: {field}: missing (expected {field}=, {EXPECTED[field]})")
    if ("image" in values) == ("iso" in values):
        problem = "image and iso: both given" if "image" in values else "neither image nor iso"
        raise UserError(f"{name}: {problem} (expected image=, {EXPECTED['image']}, or iso=, {EXPECTED['iso']})")
    for field in ("user-data", "network-config"):
        if "iso" in values and field in values:
            raise UserError(f"{name}: {field}: not used by an installer (it belongs to image=)")


def _number(name: str, field: str, values: dict[str, str]) -> int:
    text = values[field]
    if not (text.isascii() and text.isdecimal() and 0 < int(text) < 1 << 31):
        raise _not_valid(name, field, text)
    return int(text)


def _boolean(name: str, field: str, values: dict[str, str]) -> bool | None:
    if field in values and values[field].lower() not in BOOLEANS:
        raise _not_valid(name, field, values[field])
    return BOOLEANS.get(values.get(field, "").lower())


def _not_valid(name: str, field: str, text: str) -> UserError:
    return UserError(f'{name}: {field}: not valid: "{text}" (expected {EXPECTED[field]})')
