"""QEMU's monitor, for the time in which no libvirt holds it: QEMU serves one client, and then the next."""

from __future__ import annotations

from kvmha.host import CommandError, CommandTimeout, Host

TIMEOUT = 2.0
"""Seconds for a conversation. A monitor that somebody else holds accepts the connection and says nothing."""


class QmpError(CommandError):
    """The monitor cannot be had, or QEMU refused."""

    def __init__(self, message: str) -> None:
        super().__init__(("qemu",), message)


def press_power_button(host: Host, path: str) -> None:
    """Press the guest's power button (ACPI). Raises QmpError."""
    _execute(host, path, "system_powerdown")


def run_state(host: Host, path: str) -> str:
    """Return QEMU's RunState, such as running, or shutdown for a guest that has switched itself off. Raises QmpError.

    Under libvirt QEMU runs with -no-shutdown, and so stays behind its guest until somebody ends it.
    """
    result = _execute(host, path, "query-status")
    return str(result.get("status", "")) if isinstance(result, dict) else ""


def _execute(host: Host, path: str, command: str) -> object:
    """Return what a command returns. The first answer is that to the negotiation, which has to precede it."""
    requests = "".join(f'{{"execute": "{name}"}}\n' for name in ("qmp_capabilities", command))
    try:
        output = host.query_socket(
            path, requests, is_complete=lambda text: len(_parse_answers(text)) >= 2, timeout=TIMEOUT
        )
    except (OSError, CommandTimeout) as error:
        raise QmpError(f"does not answer at {path}: {error}") from None
    answers = _parse_answers(output)
    if len(answers) < 2 or "error" in answers[1]:
        raise QmpError(f"refused {command}: {output[-160:]!r}")
    return answers[1]["return"]


def _parse_answers(text: str) -> list[dict[str, object]]:
    """Return the answers among whole lines; the others are the greeting and events."""
    import json

    answers = []
    for line in text.split("\n")[:-1]:
        try:
            message = json.loads(line)
        except ValueError:
            continue
        if isinstance(message, dict) and ("return" in message or "error" in message):
            answers.append(message)
    return answers
