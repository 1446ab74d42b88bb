"""useradd: users for services."""

from __future__ import annotations

from kvmha.host import Host

TIMEOUT_S = 30.0


def add_service_user(host: Host, name: str, root: str) -> bool:
    """Add a user without a home and a login to the system in the folder ``root``, and tell whether it was missing.

    A folder without users is not a system, and gets no user. Raises CommandError.
    """
    users = f"{root.rstrip('/')}/etc/passwd"
    if not host.exists(users) or any(line.startswith(f"{name}:") for line in host.read(users).splitlines()):
        return False
    prefix = () if root == "/" else ("--prefix", root)
    options = ("--system", "--user-group", "--no-create-home", "--home-dir", "/nonexistent")
    host.run("useradd", *prefix, *options, "--shell", "/usr/sbin/nologin", name, timeout=TIMEOUT_S)
    return True
