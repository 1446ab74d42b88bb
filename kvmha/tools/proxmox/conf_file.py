"""The text of a guest's configuration (qm.conf(5)): keys that are taken one by one, and what is left of them."""

from __future__ import annotations

import re

from kvmha.policy.imports.foreign_machine import SourceError, decode_text, not_valid, parse_boolean

REASONS = {
    "hostpci|usb|parallel": "a device of that host",
    "virtiofs": "a folder of that host",
    "unused": "a disk that is not attached",
    "args": "arguments for QEMU",
    "ipconfig|nameserver|searchdomain|sshkeys|ci[a-z]+": "for cloud-init",
    "onboot": "switch it off on Proxmox: the old guest must not start again",
    "startup": "see after in cluster.yaml",
}


CONTAINER = "is a container (expected a virtual machine: install its service in a new guest)"


class ConfFile:
    """The current configuration in a file. Values are never put into ``left_out``: some are passwords."""

    def __init__(self, content: bytes) -> None:
        """Raises SourceError."""
        self._values: dict[str, str] = {}
        self._options: dict[str, dict[str, str]] = {}
        self.snapshots: list[str] = []
        self.left_out: list[str] = []
        section = ""
        has_notes = False
        for number, line in enumerate(map(str.strip, decode_text(content).split("\n")), 1):
            if heading := re.fullmatch(r"\[([^\]]+)\]", line):
                section = heading[1]
                self._add_section(section)
            elif section or not line:
                continue
            elif line.startswith("#"):
                has_notes = has_notes or not line.startswith("#qmdump#")
            elif re.match(r"rootfs:|lxc\.", line):
                raise SourceError(CONTAINER)
            elif pair := re.fullmatch(r"([a-z][\w-]*):\s*(.*)", line, re.ASCII):
                self._values["ide2" if pair[1] == "cdrom" else pair[1]] = pair[2]
            else:
                raise SourceError(f"line {number}: not a setting of Proxmox (expected key: value)")
        if not self._values:
            raise SourceError("has no settings (expected the configuration of a guest of Proxmox)")
        if has_notes:
            self.left_out.append("its notes")

    def _add_section(self, name: str) -> None:
        if name.upper() == "PENDING":
            self.left_out.append("[PENDING] (changes that wait for its next start)")
        elif ":" in name:
            self.left_out.append(f"[{name}]")
        else:
            self.snapshots.append(name)

    def __contains__(self, key: str) -> bool:
        return key in self._values

    def peek(self, key: str) -> str:
        """Return a value without taking it."""
        return self._values.get(key, "")

    def take(self, key: str, default: str = "") -> str:
        """Return a value, which is not left out then."""
        return self._values.pop(key, "") or default

    def take_if(self, key: str, *values: str) -> None:
        """Take a key if it has one of these values, which ask for nothing."""
        if self._values.get(key) in values:
            self.take(key)

    def take_switch(self, key: str, *, default: bool) -> bool:
        """Return a value that is 1 or 0. Raises SourceError."""
        return parse_boolean(key, self.take(key, str(int(default))))

    def take_options(self, key: str, first: str) -> dict[str, str]:
        """Return the options of a key; one without a name is ``first``. What is not removed from them is left out."""
        options = self._options.setdefault(key, {})
        text = self.take(key)
        for part in filter(None, map(str.strip, text.split(","))):
            name, equals, value = part.partition("=")
            name, value = (name, value) if equals else (first, part)
            if name in options:
                raise not_valid(key, text, f"{name} once")
            options[name] = value
        return options

    def list_numbered(self, kind: str, count: int) -> list[tuple[str, int]]:
        """Return keys such as net0 with their numbers."""
        return [(f"{kind}{number}", number) for number in range(count) if self._values.get(f"{kind}{number}")]

    def list_left_out(self) -> tuple[str, ...]:
        """Return all that was not taken."""
        names = [f"{', '.join(options)} of {key}" for key, options in self._options.items() if options]
        for key in self._values:
            reason = next((text for keys, text in REASONS.items() if re.fullmatch(rf"({keys})\d*", key)), "")
            names.append(f"{key} ({reason})" if reason else key)
        return (*self.left_out, *names)
