"""Send a summary of the alerts that were held back, at the end of each hour."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from kvmha import alert
from kvmha.alert import Alert, channels
from kvmha.host import CommandError, Host
from kvmha.policy.values.formats import format_count
from kvmha.store.file_row import File
from kvmha.tools import alert_conf
from kvmha.tools.alert_conf import Channels

if TYPE_CHECKING:
    from kvmha.alert.channels import Decision

LINES_SHOWN = 20
"""Lines of one summary; the journal has every alert."""

TIMEOUT_S = 60.0


def read_counts(host: Host, file: File) -> dict[str, dict[str, int]]:
    """Return the number of alerts held back, by recipient and by kind and subject; "" stands for alert.conf."""
    state: dict[str, Any] = file.read(host, dict) or {}
    try:
        groups = {"": state, **state.get("to", {})}
        counts_by_recipient = {
            recipient: {key: int(count) for key, (_, count) in recipient_state.get("last", {}).items() if count}
            for recipient, recipient_state in groups.items()
        }
    except (ValueError, TypeError, AttributeError):
        return {}
    return {recipient: recipient_state for recipient, recipient_state in counts_by_recipient.items() if recipient_state}


def count_all(host: Host) -> dict[str, int]:
    """Return the number of alerts held back, by kind and subject."""
    counts: dict[str, int] = {}
    for file in channels.STATE_FILES:
        for of_recipient in read_counts(host, file).values():
            # One alert may have been held back from several people.
            counts.update({key: max(count, counts.get(key, 0)) for key, count in of_recipient.items()})
    return counts


def list_channels(host: Host) -> tuple[str, ...]:
    """Return the channels to which ``send_summary`` would send; nothing is sent."""
    return tuple(name for _, _, group, _ in _find_summaries(host) for name in channels.name_channels(group))


def _find_summaries(host: Host) -> Iterator[tuple[File, str, Channels, dict[str, int]]]:
    """Yield the state file, the recipient, its channels and its counts, for each summary that has a channel."""
    configured = alert_conf.read_channels(host)
    for file in channels.STATE_FILES:
        for recipient, counts in read_counts(host, file).items():
            group = channels.with_recipient(configured, recipient) if recipient else configured
            if not group.is_empty:
                yield file, recipient, group, counts


def send_summary(host: Host, *, seconds: float = TIMEOUT_S) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Send each recipient a summary of its alerts; return the channels that it reached, and why others failed."""
    deadline = host.now() + seconds
    delivered: list[str] = []
    failed: list[str] = []
    summaries = list(_find_summaries(host))
    for number, (file, recipient, group, counts) in enumerate(summaries, 1):
        remaining = channels.share_time(deadline - host.now(), is_last=number == len(summaries))
        reached, reasons = channels.deliver(host, make_summary(counts), group, 0, seconds=remaining)
        delivered += reached
        failed += reasons
        if reached:
            _subtract_reported(host, file, recipient, counts)
    for reason in failed:
        alert.log_failure(Alert(kind="held-back", subject="the hour", sentence=""), reason)
    return tuple(delivered), tuple(failed)


def _subtract_reported(host: Host, file: File, recipient: str, reported: dict[str, int]) -> None:
    """Subtract the alerts that were just reported, but none that came meanwhile."""

    def edit(state: dict[str, Any]) -> Decision:
        last = {
            key: [told_at, max(count - reported.get(key, 0), 0)]
            for key, (told_at, count) in state.get("last", {}).items()
        }
        return True, 0, {**state, "last": last}

    channels.update_state(host, edit, recipient, files=(file,))
    try:
        # The file of Pacemaker's alert agents has to stay hacluster's, as its lock is.
        host.run("chown", f"--reference={file.path}.lock", file.path, timeout=channels.CHANNEL_TIMEOUT_S)
    except CommandError as error:
        alert.log_failure(Alert(kind="held-back", subject=file.path, sentence=""), str(error))


def make_summary(counts_by_alert: dict[str, int]) -> Alert:
    """Return the alert that lists what was held back, the most frequent first."""
    keys = sorted(counts_by_alert, key=lambda key: (-counts_by_alert[key], key))
    lines = [f"{key}: {counts_by_alert[key]}" for key in keys[:LINES_SHOWN]]
    lines += [f"and {len(keys) - LINES_SHOWN} more; journalctl -t kvmha has all"] if len(keys) > LINES_SHOWN else []
    total = sum(counts_by_alert.values())
    return Alert(
        kind="held-back",
        subject=format_count(total, "alert"),
        sentence="\n".join([f"alerts held back: {total}", *lines]),
    )
