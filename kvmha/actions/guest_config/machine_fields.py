"""The fields of ``kvmha guest create`` and ``clone`` that become the guest's machine."""

from __future__ import annotations

import re

from kvmha.errors import UserError
from kvmha.policy.hosts.cluster_processor import EXPECTED_CPU, EXPECTED_MACHINE
from kvmha.policy.values import units
from kvmha.remedy import about

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

LEAST_MEMORY_MIB = 16
MOST_MEMORY_MIB = 100_000_000

MOST_VCPUS = 4096

WITH_UNIT = r"(memory|disk|size)=[0-9.]+ (?i:[kmgt]i?b?)|limits\.[^=]+=[0-9.]+ [A-Za-z%/]+"

EXPECTED = {
    "memory": "a size such as 4G, or MiB",
    "vcpu": "a number, such as 2",
    "disk": "the size of a new disk in a pool, such as 40G; a DRBD resource; or a device or file that all nodes reach",
    "pool": "a pool of cluster.yaml",
    "network": "a bridge, such as br0, or none",
    "vlan": "the tag of a VLAN on that bridge, 1 to 4094",
    "image": "a disk image, such as that of a cloud: its name in kvmha image list, or its path",
    "iso": "an installer's ISO image: its name in kvmha image list, or its path",
    "drivers": "an ISO image for a second drive, as for iso",
    "size": "the size of a new file, such as 80G",
    "user": "the name of the guest's administrator in small letters, such as admin",
    "ssh-key": "the path of a file with public keys, or such a key",
    "password-file": "the path of a file with the administrator's password, or - for standard input",
    "address": "dhcp, or addresses with their prefix, such as 192.0.2.7/24,2001:db8::7/64",
    "gateway": "the address of a router, one for IPv4 and one for IPv6",
    "dns": "the addresses of name servers, such as 192.0.2.53,192.0.2.54",
    "user-data": "the path of a file for cloud-init",
    "network-config": "the path of a file for cloud-init with the guest's addresses",
    "os": "a name that virt-install --osinfo list prints, such as debian12",
    "firmware": "bios or uefi",
    "secure-boot": "true or false",
    "tpm": "true or false",
    "cpu": EXPECTED_CPU,
    "machine": EXPECTED_MACHINE,
}
"""The fields that become the guest's machine, and what is right for each."""

PATHS = ("disk", "image", "iso", "drivers", "ssh-key", "password-file", "user-data", "network-config")
"""Those that may name a file."""

OF_LOGIN = ("user", "ssh-key", "password-file", "address", "gateway", "dns")
"""Those that a stopped guest can be given again."""

OF_CLONE = ("pool", "memory", "vcpu", "cpu", "machine", "network", *OF_LOGIN, "user-data", "network-config")
"""Those that a clone can be given."""


def join_units(arguments: Iterable[str]) -> list[str]:
    """Return arguments in which a size is one word, also where the shell has split it: memory=4 GiB."""
    joined: list[str] = []
    for argument in arguments:
        if joined and re.fullmatch(WITH_UNIT, f"{joined[-1]} {argument}"):
            joined[-1] += f" {argument}"
        else:
            joined.append(argument)
    return joined


def parse_memory(guest: str, text: str) -> int:
    """Return a guest's memory in MiB. Raises UserError, also if no system boots in it, as where GiB were meant."""
    try:
        mib, rest = divmod(units.parse_size(text, bare_unit=units.MIB), units.MIB)
    except ValueError:
        mib = rest = 0
    if rest or not 0 < mib <= MOST_MEMORY_MIB:
        raise not_valid(guest, "memory", text)
    if mib < LEAST_MEMORY_MIB:
        raise UserError(about(guest, f"memory: too small: {mib} (expected MiB, such as {mib * 1024} for {mib} GiB)"))
    return mib


def parse_vcpus(guest: str, text: str) -> int:
    """Return a guest's number of virtual CPUs. Raises UserError."""
    if not (re.fullmatch(r"[0-9]{1,9}", text) and 0 < int(text) <= MOST_VCPUS):
        raise not_valid(guest, "vcpu", text)
    return int(text)


def not_valid(guest: str, field: str, text: str) -> UserError:
    """Return the error for a value that a field cannot have."""
    return UserError(about(guest, f'{field}: not valid: "{text}" (expected {EXPECTED[field]})'))
