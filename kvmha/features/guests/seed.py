"""What cloud-init gets in a guest: the user's files, and the fields of its login and addresses."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import yaml

from kvmha.actions.guest_config.machine_fields import OF_LOGIN
from kvmha.errors import UserError
from kvmha.features.guests import first_boot, first_login
from kvmha.host import Host
from kvmha.remedy import about
from kvmha.tools.domain import interfaces

FIELDS = ("user-data", "network-config", *OF_LOGIN)

KEEP_USERS = "#cloud-config\nusers: []\n"
"""Without user-data, cloud-init would lock the password of the image's own user."""


class Seed:
    """The seed of one guest, read from the FIELDS among some values, and checked. Raises UserError, CommandError.

    ``more`` are further parts of the user-data.
    """

    def __init__(
        self, host: Host, name: str, values: Mapping[str, str], report: Callable[[str], None], *more: str
    ) -> None:
        self._name = name
        self._values = {field: values[field] for field in FIELDS if field in values}
        self._more = more
        self._login = login = first_login.read(host, name, values)
        path = values.get("user-data", "")
        self._user_data = [first_boot.read_user_data(host, path)] if path else []
        network = values.get("network-config", "")
        self._network = {"network-config": first_boot.read_network_config(host, network)} if network else {}
        password = first_login.read_password(host, name, values["password-file"]) if login.has_password else ""
        self._settings = first_login.make_settings(login, password)
        first_login.refuse_overlap(name, self._settings, path, "".join(self._user_data))
        self._name_servers = login.name_servers
        if login.addresses and not login.name_servers:
            self._name_servers = first_login.find_name_servers(host) or login.gateways
            report(f"{name}: name servers: {', '.join(self._name_servers) or 'none'} (dns= sets others)")

    @property
    def is_empty(self) -> bool:
        """Whether none of the fields is given."""
        return not self._values

    @property
    def has_fields(self) -> bool:
        """Whether a login or an address is given, and not only files."""
        return any(field in self._values for field in OF_LOGIN)

    def describe_files(self) -> dict[str, str]:
        """Return the user's own files by name, as cloud-init gets them."""
        if not (self._user_data or self._network):
            return {}
        return {"user-data": first_boot.combine_user_data(*self._user_data, *self._more), **self._network}

    def describe(self) -> list[object]:
        """Return what is the same for the same request, on any node. The cluster keeps its digest, so no password."""
        return [*sorted(self.describe_files().items()), *([self._login] if self.has_fields else [])]

    def refuse_no_interface(self, machine: str) -> None:
        """Raise UserError if the guest of this definition has no interface for its addresses."""
        if "address" in self._values and not interfaces.list_interfaces(machine):
            raise UserError(about(self._name, "address: the guest has no network interface (leave address out)"))

    def list_files(self, machine: str, known_user: str | None = None, more: Sequence[str] = ()) -> dict[str, str]:
        """Return the files of a first boot by name, for the guest of this definition.

        ``known_user`` is for a system that has run before, as in ``make_settings``. ``more`` are last parts of the
        user-data, which do not tell one order from another.
        """
        parts = list(self._user_data)
        # Who gives user-data may have said there what becomes of the users.
        if settings := self.make_settings(None if parts else known_user):
            parts.append(format_settings(settings))
        if not parts and known_user is not None:
            parts.append(KEEP_USERS)
        user_data = first_boot.combine_user_data(*parts, *self._more, *more)
        return {"user-data": user_data, **self.list_network_files(machine)}

    def make_settings(self, known_user: str | None) -> dict[str, object]:
        """Return cloud-init's settings for the login; none if no login is given.

        In a system that has run before, the user keeps the password. Without user=, the login is for ``known_user``,
        or if that is empty for the image's own.
        """
        if known_user is None or not self._settings:
            return self._settings
        return {**self._settings, **first_login.make_user(self._login.user or known_user, lock_passwd=False)}

    def list_network_files(self, machine: str) -> dict[str, str]:
        """Return the file with the addresses by its name; without one, cloud-init chooses DHCP."""
        if not self._login.addresses:
            return self._network
        login = self._login.replace(name_servers=self._name_servers)
        mac = interfaces.list_interfaces(machine)[0].mac
        return {"network-config": first_login.format_network_config(login, mac)}


def format_settings(settings: Mapping[str, object]) -> str:
    """Return user-data with these settings."""
    return f"#cloud-config\n{yaml.safe_dump(dict(settings), width=1 << 20)}"
