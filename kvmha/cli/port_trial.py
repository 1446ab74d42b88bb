"""A host's part in the trial of ports of kvmha cluster setup."""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.features.apply import host_ports
from kvmha.remedy import about


def print_answer(targets: str) -> int:
    """Try the targets, print which are blocked, and return the exit code."""
    try:
        print(host_ports.answer(targets))
    except (TypeError, ValueError, OverflowError) as error:
        raise UserError(
            about(host_ports.OPTION, f"{error} (expected a JSON list of [address, port, source])")
        ) from None
    return 0
