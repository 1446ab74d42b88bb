"""What follows from a guest's definition, and may be left out of cluster.yaml: its sizes, disks and ``migrate``."""

from __future__ import annotations

import contextlib
import functools
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from kvmha.errors import UserError, cannot_read
from kvmha.host import CommandError, CommandFailed, CommandTimeout, Host
from kvmha.policy.guests import rate_limits
from kvmha.policy.migration import migration_devices
from kvmha.tools.domain import devices, parse_identity, parse_tree
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.domain.memory import parse_memory, parse_vcpus
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition

FindDefinition = Callable[[Mapping[str, Any]], "str | None"]
"""Returns the XML of a guest, by its fields; None if there is none. Raises UserError if it cannot be read."""

QUERY_TIMEOUT_S = 30.0

TIMED_OUT = 124
"""The exit code of cibadmin for a configuration that does not answer (CRM_EX_TIMEOUT in Pacemaker's results.h)."""

CONFIG_TIMEOUT_S = 2.0

DRBD_DEVICE = re.compile(r"/dev/drbd([0-9]+)")
DRBD_NAME = re.compile(r"/dev/drbd/by-res/([^/]+)(?:/[0-9]+)?")


class DefinitionFinder:
    """Finds the definitions that a cluster.yaml means: files beside it, and those that the cluster keeps."""

    def __init__(self, host: Host, path: str) -> None:
        self._host = host
        self._folder = os.path.dirname(path)
        self._stored: Mapping[str, StoredDefinition] | None = None

    def __call__(self, guest: Mapping[str, Any]) -> str | None:
        """Return the XML of a guest, by its fields; None if there is none, or this machine lacks its ``config``."""
        if guest.get("config"):
            return self._read_config(guest["config"])
        if guest.get("definition"):
            return read_file(self._host, os.path.join(self._folder, guest["definition"]))
        stored = self._query_stored().get(domain_name(guest))
        return stored.xml if stored is not None else None

    def _read_config(self, path: str) -> str | None:
        read = functools.partial(self._host.read_user_text, path)
        try:
            # It may be on a share that hangs.
            return self._host.call_with_timeout(read, what=path, timeout=CONFIG_TIMEOUT_S)
        except (OSError, CommandError):
            return None

    def _query_stored(self) -> Mapping[str, StoredDefinition]:
        if self._stored is None:
            self._stored = query_stored(self._host)
        return self._stored


def query_stored(host: Host) -> dict[str, StoredDefinition]:
    """Return the definitions that this node's cluster keeps; none if no cluster answers. Raises UserError."""
    try:
        return guest_definitions.query(host, timeout=QUERY_TIMEOUT_S)
    except CommandError as error:
        if isinstance(error, CommandTimeout) or (isinstance(error, CommandFailed) and error.done.rc == TIMED_OUT):
            # Without them each guest would get another UUID, and other MAC addresses.
            raise UserError(f"cannot read the guests' definitions from the cluster: {error}") from None
        return {}
    except guest_definitions.DefinitionsError as error:
        raise UserError(f"cannot read the guests' definitions from the cluster: {error}") from None


def domain_name(guest: Mapping[str, Any]) -> str:
    """Return the name of a described guest's domain, under which the cluster keeps its definition."""
    return str(guest["options"].get("domain", guest["name"]))


def read_file(host: Host, path: str) -> str:
    """Return the text of a definition beside cluster.yaml. Raises UserError."""
    try:
        return host.read_user_text(path)
    except OSError as error:
        raise cannot_read(path, error) from None


def can_migrate(xml: str, options: Mapping[str, str]) -> bool:
    """Tell whether a guest's devices and parameters allow a live migration. Raises ValueError."""
    verdict = migration_devices.combine_reasons(migration_devices.judge_devices(devices.parse(xml)))
    return verdict == migration_devices.LIVE and options.get("migration_mode") != "cold"


def fill_in(
    values: Mapping[str, Any], find_definition: FindDefinition, is_given: Callable[[str], bool]
) -> Iterator[tuple[str, str]]:
    """Fill in what the guests of a description leave out; yield place and message where the two contradict each other.

    The values are those of the reader, as in ``kvmha.cluster.description.validation``.
    """
    for number, guest in enumerate(values.get("guests") or ()):
        if not {"name", "config", "definition", "options"} <= guest.keys():
            continue
        place = f"guests[{number}]"
        yield from ((f"{place}.limits", error) for error in _find_limit_errors(guest))
        if guest["config"]:
            if not is_given(f"{place}.migrate"):
                # cluster check reports a wrong file.
                with contextlib.suppress(ValueError):
                    guest["migrate"] = can_migrate(find_definition(guest) or "<domain/>", guest["options"])
            continue
        source = f"{place}.definition" if guest["definition"] else place
        try:
            xml = find_definition(guest)
            if xml is None:
                continue
            name = parse_identity(xml.encode()).name
            sizes = _parse_sizes(xml, values.get("drbd") or ())
            if not is_given(f"{place}.migrate"):
                guest["migrate"] = can_migrate(xml, guest["options"])
        except UserError as error:
            yield source, str(error)
            continue
        except ValueError as error:
            yield source, f"not a guest's definition: {error} (expected libvirt's domain XML)"
            continue
        if name != domain_name(guest):
            yield source, f"definition of another guest: {name} (expected {domain_name(guest)} in its <name>)"
        if guest.get("vcpu") and str(guest["vcpu"]) == (parse_tree(xml).findtext("vcpu") or "").strip():
            # Earlier releases have counted the processors that are not plugged in too.
            del sizes["vcpu"]
        for field, defined in sizes.items():
            problem = _contradiction(field, guest.get(field), defined)
            if problem:
                yield f"{place}.{field}", f"{problem} (leave {field} out)"
            elif not guest.get(field):
                guest[field] = defined


def _find_limit_errors(guest: Mapping[str, Any]) -> Iterator[str]:
    limits = guest.get("limits") or {}
    if limits and guest["config"]:
        yield "given together with config (write them into that file, or let the cluster keep the definition)"
    for name, text in limits.items():
        try:
            rate_limits.parse_value(name, text)
        except rate_limits.LimitError as error:
            yield str(error)


def _parse_sizes(xml: str, drbd: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the fields that follow from a definition. Raises ValueError if it is not one."""
    resources = [(disk["minor"], disk["name"]) for disk in drbd if {"minor", "name"} <= disk.keys()]
    names = (drbd_resource(disk.path, resources) for disk in parse_disks(xml))
    return {
        "memory": parse_memory(xml).mib or None,
        "vcpu": parse_vcpus(xml) or 1,
        "disks": tuple(dict.fromkeys(filter(None, names))),
    }


def drbd_resource(path: str, resources: Iterable[tuple[int, str]]) -> str:
    """Return which of the DRBD resources, given by device number and name, a path means; empty if it means none."""
    by_name = DRBD_NAME.fullmatch(path)
    by_number = DRBD_DEVICE.fullmatch(path)
    for number, name in resources:
        if (by_name and name == by_name[1]) or (by_number and number == int(by_number[1])):
            return name
    return ""


def _contradiction(field: str, given: Any, defined: Any) -> str:
    """Return how a field contradicts the definition; a disk below another device is not seen there."""
    if not given or not defined or given == defined:
        return ""
    if field == "disks":
        missing = [name for name in defined if name not in given]
        return (
            f"{', '.join(filter(None, given))}, and its definition uses {', '.join(missing)} as well" if missing else ""
        )
    return f"{given}{' MiB' if field == 'memory' else ''}, but its definition says {defined}"
