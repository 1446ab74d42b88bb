"""What a fence agent says when it fails, as one sentence. The texts are those of fence-agents 4.12.1.

An agent logs its errors as ``DATE TIME ERROR: TEXT``, the cause first and "Please use '-h' for usage" last.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from kvmha.host import Completed
from kvmha.tools.fencing.fence_agent import mask_secrets

ERROR_LIMIT = 130

LOGGED = re.compile(r"^(?:\d\S* \d\S* )?([A-Z]+): ", re.MULTILINE)

INNERMOST = re.compile(r"\[(?:SSL: \w+|Errno -?\d+)\] [^'\"(]+")
"""The cause at the end of the long messages of the library requests."""

LOGIN_HINT = "check username and password"

HINTS = (
    ("certificate verify failed|certificate problem", "have this node trust the certificate, or set ssl_insecure=1"),
    # fence_redfish takes a refusal for an answer, and misses a key in it.
    ("KeyError: 'Members'|Unable to get PowerState", LOGIN_HINT),
    ("Unable to connect/login|Unable to obtain correct plug status", "check ip, username and password"),
    ("Authentication failure|Unknown user name", LOGIN_HINT),
    # A device does not answer a wrong community.
    ("Timeout: No Response", "check ip and community"),
    ("noSuchName|noAccess|notWritable", "check plug, and that the community may write"),
)


def describe_failure(done: Completed, params: Mapping[str, str]) -> str:
    """Return the exit code of an agent, its first error without secrets, and what to check."""
    how = f"exited with {done.rc}" if done.rc >= 0 else f"was killed by signal {-done.rc}"
    text = done.err or done.out
    error = _find_first_error(mask_secrets(text, params))
    if not error:
        return how
    # A simple password may be a word of the message.
    hint = next((f" ({hint})" for pattern, hint in HINTS if re.search(pattern, _find_first_error(text))), "")
    if cause := INNERMOST.search(error):
        error = cause[0].strip()
    return f"{how}: {error[:ERROR_LIMIT]}{hint}"


def _find_first_error(text: str) -> str:
    """Return the first logged error; else the last line, which ends a traceback."""
    parts = LOGGED.split(text.partition("Traceback (most recent call last)")[0])
    errors = [" ".join(message.split()) for level, message in zip(parts[1::2], parts[2::2]) if level == "ERROR"]
    return errors[0] if errors else text.strip().rpartition("\n")[2].strip()
