"""A secret that a command is given by a file or by standard input: every user can read arguments."""

from __future__ import annotations

import getpass
import sys

from kvmha.errors import UserError, cannot_read
from kvmha.host import Host, decode_user_text
from kvmha.remedy import about


def read_secret(host: Host, path: str, option: str, noun: str, *, asks_twice: bool = False) -> str:
    """Return the one line of a file, or for - of standard input. Raises UserError, which has nothing of the text."""
    try:
        if path == "-" and sys.stdin.isatty():
            text = getpass.getpass(f"{noun}: ")
            if asks_twice and getpass.getpass(f"{noun} again: ") != text:
                raise UserError(about(option, f"the two entries differ (type the same {noun} twice)"))
        else:
            text = decode_user_text(sys.stdin.buffer.read(), path) if path == "-" else host.read_user_text(path)
    except OSError as error:
        # The secret itself may stand in the place of the path.
        raise cannot_read(option, error, f"expected a file with the {noun}, or - for standard input") from None
    except (EOFError, UnicodeError):
        text = ""
    text = text.rstrip("\r\n")
    if "\ufffd" in text:
        raise UserError(about(option, f"not UTF-8 (save the {noun} as UTF-8)"))
    if not text or not text.isprintable():
        raise UserError(about(option, f"has no {noun} (expected one line of UTF-8 text)"))
    return text
