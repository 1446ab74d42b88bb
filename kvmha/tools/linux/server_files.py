"""The files in which a host names its name servers and time servers, and /etc/hosts."""

from __future__ import annotations

from kvmha.host import Host

RESOLVED_STUB = "127.0.0.53"
"""systemd-resolved, which keeps the servers that it asks in a resolv.conf of its own (systemd-resolved(8))."""

CHRONY_FILES = ("/etc/chrony.conf", "/etc/chrony/chrony.conf")
CHRONY_FOLDERS = ("/etc/chrony/conf.d", "/etc/chrony/sources.d", "/etc/chrony.d", "/run/chrony-dhcp")


def read_hosts(host: Host) -> dict[str, tuple[str, ...]]:
    """Return the addresses of each name in /etc/hosts, by the name in lower case."""
    by_name: dict[str, tuple[str, ...]] = {}
    for address, *names in _read_words(host, "/etc/hosts"):
        by_name.update({name.lower(): (*by_name.get(name.lower(), ()), address) for name in names})
    return by_name


def read_name_servers(host: Host) -> list[str]:
    """Return the addresses of the name servers."""
    servers = _read_values(host, "/etc/resolv.conf", "nameserver")
    is_stub = servers == [RESOLVED_STUB]
    return _read_values(host, "/run/systemd/resolve/resolv.conf", "nameserver") if is_stub else servers


def read_time_servers(host: Host) -> list[str]:
    """Return the servers of chrony; none if it also has a pool, which is many servers."""
    in_folders = (f"{folder}/{name}" for folder in CHRONY_FOLDERS for name in host.list_names(folder))
    paths = [*CHRONY_FILES, *(path for path in in_folders if path.endswith((".conf", ".sources")))]
    has_pool = any(_read_values(host, path, "pool") for path in paths)
    return [] if has_pool else [server for path in paths for server in _read_values(host, path, "server")]


def _read_values(host: Host, path: str, key: str) -> list[str]:
    return [words[1] for words in _read_words(host, path) if words[0] == key and len(words) > 1]


def _read_words(host: Host, path: str) -> list[list[str]]:
    """Return the words of each line, without comments; none of a missing file. Raises OSError."""
    try:
        text = host.read(path)
    except FileNotFoundError:
        return []
    return [words for line in text.splitlines() if (words := line.partition("#")[0].split())]
