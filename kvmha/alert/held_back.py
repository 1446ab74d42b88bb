"""Send a summary of the alerts that were held back, at the end of each hour."""

from __future__ import annotations

from kvmha import alert
from kvmha.alert import Alert, channels
from kvmha.host import CommandError
from kvmha.tools import alert_conf

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.alert.channels import Decision
    from kvmha.host import Host

LINES_SHOWN = 20
"""Lines of one summary; the journal has every alert."""

TIMEOUT_S = 60.0


def read_counts(host: Host, path: str) -> dict[str, dict[str, int]]:
    """Return the number of alerts held back, by recipient and by kind and subject; "" stands for alert.conf."""
    import json

    try:
        state = json.loads(host.read(path))
        groups = {"": state, **state.get("to", {})}
        counts_by_recipient = {
            recipient: {key: int(count) for key, (_, count) in recipient_state.get("last", {}).items() if count}
            for recipient, recipient_state in groups.items()
        }
    except (OSError, ValueError, TypeError, AttributeError):
        return {}
    return {recipient: recipient_state for recipient, recipient_state in counts_by_recipient.items() if recipient_state}


def send_summary(host: Host, *, seconds: float = TIMEOUT_S) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Send each recipient a summary of its alerts; return the channels that it reached, and why others failed."""
    configured, deadline = alert_conf.read_channels(host), host.now() + seconds
    delivered: list[str] = []
    failed: list[str] = []
    for path in channels.STATE_FILES:
        for recipient, counts_held in read_counts(host, path).items():
            group = channels.with_recipient(configured, recipient) if recipient else configured
            if group.is_empty:
                continue
            reached, reasons = channels.deliver(
                host, make_summary(counts_held), group, 0, seconds=max(deadline - host.now(), 0.0)
            )
            delivered += reached
            failed += reasons
            if reached:
                _subtract_reported(host, path, recipient, counts_held)
    for reason in failed:
        alert.log_failure(Alert(kind="held-back", subject="the hour", sentence=""), reason)
    return tuple(delivered), tuple(failed)


def _subtract_reported(host: Host, path: str, recipient: str, reported: dict[str, int]) -> None:
    """Subtract the alerts that were just reported, but none that came meanwhile."""

    def edit(state: dict[str, Any]) -> Decision:
        last = {
            key: [told_at, max(count - reported.get(key, 0), 0)]
            for key, (told_at, count) in state.get("last", {}).items()
        }
        return True, 0, {**state, "last": last}

    channels.update_state(host, edit, recipient, paths=(path,))
    try:
        # The file of Pacemaker's alert agents has to stay hacluster's, as its lock is.
        host.run("chown", f"--reference={path}.lock", path, timeout=channels.CHANNEL_TIMEOUT_S)
    except CommandError as error:
        alert.log_failure(Alert(kind="held-back", subject=path, sentence=""), str(error))


def make_summary(counts_by_alert: dict[str, int]) -> Alert:
    """Return the alert that lists what was held back, the most frequent first."""
    keys = sorted(counts_by_alert, key=lambda key: (-counts_by_alert[key], key))
    lines = [f"{key}: {counts_by_alert[key]}" for key in keys[:LINES_SHOWN]]
    lines += [f"and {len(keys) - LINES_SHOWN} more; journalctl -t kvmha has all"] if len(keys) > LINES_SHOWN else []
    total = sum(counts_by_alert.values())
    return Alert(
        kind="held-back", subject=f"{total} alert{'s' if total > 1 else ''}",
        sentence="\n".join([f"alerts held back: {total}", *lines]),
    )  # fmt: skip
