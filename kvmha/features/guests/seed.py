"""What cloud-init gets at a new guest's first boot: the user's files, and the fields of its login and addresses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.features.guests import first_boot, first_login
from kvmha.tools.domain import interfaces

if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.features.guests.new_guest import NewGuest
    from kvmha.host import Host


class Seed:
    """The seed of one guest, read and checked. Raises UserError, CommandError."""

    def __init__(self, host: Host, new: NewGuest, report: Callable[[str], None]) -> None:
        self._login = login = first_login.read(host, new.name, new.login)
        self._given = first_boot.read_seed(host, new.user_data, new.network_config)
        self._has_login = bool(new.login)
        self._name_servers = login.name_servers
        self._parts = [first_boot.read_user_data(host, new.user_data)] if new.user_data and new.login else []
        password = first_login.read_password(host, new.name, new.login["password-file"]) if login.has_password else ""
        if own := first_login.format_user_data(login, password):
            first_login.refuse_overlap(new.name, own, new.user_data, "".join(self._parts))
            self._parts.append(own)
        if login.user and not (login.keys or password or new.user_data):
            report(f"{new.name}: {login.user} will not be able to log in (give ssh-key= or password-file=)")
        if login.addresses and not login.name_servers:
            self._name_servers = first_login.find_name_servers(host) or login.gateways
            report(f"{new.name}: name servers: {', '.join(self._name_servers) or 'none'} (dns= sets others)")

    def describe(self) -> list[object]:
        """Return what is the same for the same order, on any node. The cluster keeps its digest, so no password."""
        return [*sorted(self._given.items()), *([self._login] if self._has_login else [])]

    def list_files(self, machine: str) -> dict[str, str]:
        """Return the files for cloud-init by name, for the guest of this definition."""
        files = dict(self._given)
        if self._has_login:
            files["user-data"] = first_boot.combine_user_data(*self._parts)
        if self._login.addresses:
            login = self._login.replace(name_servers=self._name_servers)
            mac = interfaces.list_interfaces(machine)[0].mac
            files["network-config"] = first_login.format_network_config(login, mac)
        return files
