"""openssl: whether a certificate is still good (openssl-x509(1)), and the hash of a password (openssl-passwd(1))."""

from __future__ import annotations

from kvmha.host import Host

PROGRAM = "openssl"

PASSWORD_BYTES = 256
"""It ignores what follows."""

LIMIT = 5.0
WEEK = 7 * 24 * 3600


def check_argv(path: str, seconds: int) -> tuple[str, ...]:
    """Return the command that fails for a certificate which ends within some seconds, or has ended."""
    return ("openssl", "x509", "-noout", "-checkend", str(seconds), "-in", path)


def expires_within(host: Host, path: str, *, within: int = 0) -> bool:
    """Tell whether a certificate has ended, or does so soon. Raises CommandError where it cannot be read."""
    done = host.run(*check_argv(path, within), timeout=LIMIT, ok=(0, 1))
    return done.rc == 1


def hash_password(host: Host, password: str) -> str:
    """Return a password as /etc/shadow has it, by SHA-512 with a new salt. Raises CommandError."""
    return host.run(PROGRAM, "passwd", "-6", "-stdin", given=f"{password}\n", timeout=30.0).out.strip()
