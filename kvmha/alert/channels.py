"""Send alerts by mail and webhook, as cluster.yaml and alert.conf say, and limit how many.

Alerts that are held back are counted: the next one of the same kind and subject has their number, or else the summary
at the end of the hour (``held_back``). The system's journal has every alert.
"""

from __future__ import annotations

import contextlib
import functools

from kvmha.alert import transports
from kvmha.host import CommandError
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.policy.values.units import HOUR_S
from kvmha.record import plain
from kvmha.remedy import printed_remedies
from kvmha.store.file_row import File
from kvmha.store.files import PACEMAKER_SENT_ALERTS, SENT_ALERTS
from kvmha.tools.alert_conf import Channels, Recipients, Relay, Webhook, ascii_address, is_address, is_url

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from email.message import EmailMessage
    from typing import Any

    from kvmha.alert import Alert
    from kvmha.host import Host

    Decision = tuple[bool, int, dict[str, Any]]
    """Whether an alert is sent, how many like it were held back before, and the new state."""

STATE_FILES = (SENT_ALERTS, PACEMAKER_SENT_ALERTS)
"""When which alert was sent: by root, and by hacluster, as whom Pacemaker runs its alert agents."""

MAX_REMEMBERED = 200
"""How many kinds and subjects are remembered."""

OTHERS = "others"
"""Counts the alerts held back whose kind and subject are no longer remembered."""

CHANNEL_TIMEOUT_S = 15.0

LOCK_TIMEOUT_S = 2.0

URGENT_KINDS = (
    "boot-loop",
    "cluster-down",
    "disk-failed",
    "double-run",
    "drbd-split-brain",
    "fencing-failed",
    "host-down",
    "incident",
    "node-lost",
    "node-not-fenced",
    "share-failed",
)
"""Kinds that do not count towards the limit of an hour, and are sent beyond it."""

BLOCKING_OPERATIONS = ("migrate_to", "stop")
"""Operations whose failure blocks a guest (on-fail=block), or has its node fenced."""

MAX_EVENTS = 50
"""How many events are remembered: Pacemaker starts a process for each recipient of one."""


def with_recipient(configured: Channels, text: str) -> Channels:
    """Return the channels that a recipient of a Pacemaker alert adds to those of the file.

    It is an address, a URL, or several of them; the CIB has turned line ends between them into blanks.
    """
    cleaned = " ".join("".join(letter if letter.isprintable() else " " for letter in text).split())
    parts = cleaned.replace(",", " ").split()
    if not all("@" in part or is_url(part) for part in parts):
        parts = [cleaned]
    invalid = [part for part in parts if not (is_address(part) or is_url(part))]
    return configured.replace(
        described=Recipients(),
        mail=tuple(part for part in parts if is_address(part) and part not in configured.mail),
        webhooks=tuple(part for part in parts if is_url(part) and part not in configured.webhooks),
        mistakes=tuple(
            f"recipient {hide_addresses(part)}: not valid (expected a mail address, or the URL of a webhook)"
            for part in invalid
        ),
    )


# ----------------------------------------------------------------- limits


def is_urgent(alert: Alert) -> bool:
    """Tell whether an alert is sent beyond the limit of an hour."""
    return alert.kind in URGENT_KINDS or (
        alert.kind == "operation-failed" and alert.facts.get("operation") in BLOCKING_OPERATIONS
    )


def decide_sending(
    state: dict[str, Any], key: str, *, now: float, channels: Channels, urgent: bool = False
) -> tuple[bool, int, dict[str, Any]]:
    """Return whether an alert is sent, how many like it were held back before, and the new state."""
    # A time in the future comes from a wrong clock, and would hold all alerts back until then.
    last = {
        name: list(entry)
        for name, entry in state.get("last", {}).items()
        if now >= entry[0] and (entry[1] or now - entry[0] < max(HOUR_S, channels.repeat_s))
    }
    sent = [told_at for told_at in state.get("sent", []) if 0 <= now - told_at < HOUR_S]
    told_at, held_back = last.get(key, [float("-inf"), 0])
    is_told = now - told_at >= channels.repeat_s and (urgent or len(sent) < channels.most)
    # An alert that was never sent counts as sent long ago, so that the next one is sent as soon as the limit allows.
    last[key] = [now, 0] if is_told else [told_at if told_at > 0 else max(now - channels.repeat_s, 0.0), held_back + 1]
    while len(last) > MAX_REMEMBERED:
        oldest = min(last.keys() - {OTHERS}, key=lambda name: (last[name][0], name))
        count = last.pop(oldest)[1]
        if count:
            last[OTHERS] = [now, last.get(OTHERS, [now, 0])[1] + count]
    return (
        is_told,
        int(held_back) if is_told else 0,
        {"last": last, "sent": [*sent, now] if is_told and not urgent else sent},
    )


def check_rate(
    host: Host, alert: Alert, channels: Channels, *, recipient: str = "", event: str = ""
) -> tuple[bool, int]:
    """Return whether an alert is sent now, and how many like it were held back; in doubt it is sent.

    ``recipient`` has limits of its own; ``event`` tells the same event from another one like it.
    """

    def edit(state: dict[str, Any]) -> Decision:
        events = state.get("seen", [])
        this = f"{event} {make_key(alert)}"
        if event and this in events:
            return False, 0, state
        is_told, held_back, new_state = decide_sending(
            state, make_key(alert), now=host.wall_clock(), channels=channels, urgent=is_urgent(alert)
        )
        return is_told, held_back, {**new_state, "seen": [*events, this][-MAX_EVENTS:]} if event else new_state

    decision = update_state(host, edit, recipient)
    return decision[:2] if decision is not None else (True, 0)


def _count_as_held_back(host: Host, alert: Alert, held_back: int, recipient: str) -> None:
    """Count an alert that reached nobody as held back, so that the next one like it is sent at once."""

    def edit(state: dict[str, Any]) -> Decision:
        sent = state.get("sent", [])
        last = {**state.get("last", {}), make_key(alert): [0.0, held_back + 1]}
        return True, 0, {**state, "last": last, "sent": sent if is_urgent(alert) else sent[:-1]}

    update_state(host, edit, recipient)


def make_key(alert: Alert) -> str:
    """Return what alerts that repeat each other have in common."""
    return f"{alert.kind} {alert.subject}"


def update_state(
    host: Host, edit: Callable[[dict[str, Any]], Decision], recipient: str = "", *, files: tuple[File, ...] = ()
) -> Decision | None:
    """Change the state in the first file that this user can write; return the change, None if there is none.

    The state of recipients of Pacemaker alerts is below "to".
    """
    for file in files or STATE_FILES:
        try:
            lock, state = _lock_and_read(host, file)
        except (OSError, CommandError):
            continue
        try:
            recipients = state.get("to", {})
            decision = edit(recipients.get(recipient, {}) if recipient else state)
            new_state = (
                {**state, "to": {**recipients, recipient: decision[2]}}
                if recipient
                else {**decision[2], **({"to": recipients} if recipients else {})}
            )
            # On a slow disk the write goes on while the alert is sent.
            with contextlib.suppress(TimeoutError):
                host.call_in_child(functools.partial(file.write, host, new_state), what=file.path, lock=lock)
            return decision
        except (OSError, TypeError, ValueError, IndexError, AttributeError):
            continue
        finally:
            host.unlock(lock)
    return None


def _lock_and_read(host: Host, file: File) -> tuple[int | None, dict[str, Any]]:
    """Return a file's lock and its state. Raises OSError, and CommandError if its disk does not answer."""
    locks: list[int | None] = []

    def read() -> dict[str, Any]:
        locks.append(host.lock(f"{file.path}.lock", timeout=LOCK_TIMEOUT_S))
        return file.read(host, dict) or {}

    try:
        state = host.call_with_timeout(read, what=file.path, timeout=LOCK_TIMEOUT_S + 1.0)
    except (OSError, CommandError):
        for lock in locks:
            host.unlock(lock)
        raise
    return locks[0], state


# ------------------------------------------------------------------- sending


def send(
    host: Host, alert: Alert, channels: Channels, *, seconds: float, recipient: str = "", event: str = ""
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Send an alert to all channels, unless it is held back; return those that it reached, and why others failed.

    Never raises.
    """
    if alert.is_detail:
        channels = channels.replace(described=Recipients())
    if channels.is_empty:
        return (), channels.mistakes
    if not alert.is_counted:
        delivered, failed = deliver(host, alert, channels, 0, seconds=seconds)
        return delivered, (*channels.mistakes, *failed)
    limits = channels.replace(repeat_s=0.0) if alert.is_once else channels
    is_told, held_back = check_rate(host, alert, limits, recipient=recipient, event=event)
    if not is_told:
        return (), channels.mistakes
    delivered, failed = deliver(host, alert, channels, held_back, seconds=seconds)
    if not delivered:
        _count_as_held_back(host, alert, held_back, recipient)
    return delivered, (*channels.mistakes, *failed)


def deliver(
    host: Host, alert: Alert, channels: Channels, held_back: int, *, seconds: float
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Send an alert to all channels now; return those that it reached, and why others failed. Never raises."""
    deadline = host.now() + seconds
    delivered: list[str] = []
    failed: list[str] = []
    described = channels.described
    tasks = [functools.partial(_send_mail, None, address) for address in channels.mail]
    tasks += [functools.partial(_send_mail, described.smtp, address) for address in described.mail]
    tasks += [functools.partial(_send_webhook, hook) for hook in _list_webhooks(channels)]
    for number, (deliver_one, name) in enumerate(zip(tasks, name_channels(channels)), 1):
        remaining = share_time(deadline - host.now(), is_last=number == len(tasks))
        if remaining <= 0:
            failed.append(f"{name}: not sent: no time left")
            continue
        try:
            deliver_one(host, alert, held_back, min(CHANNEL_TIMEOUT_S, remaining))
            delivered.append(name)
        except (CommandError, OSError, ValueError) as error:
            failed.append(f"{name}: {error}")
    return tuple(delivered), tuple(failed)


def share_time(remaining_s: float, *, is_last: bool) -> float:
    """Return the seconds for one recipient: one that hangs must leave some to those after it."""
    return max(remaining_s if is_last else remaining_s / 2, 0.0)


def name_channels(channels: Channels) -> tuple[str, ...]:
    """Return a name for each address, then for each webhook, whose URL may hold a secret."""
    addresses = (*channels.mail, *channels.described.mail)
    return (*(f"mail {address}" for address in addresses), *("webhook" for _ in _list_webhooks(channels)))


def _list_webhooks(channels: Channels) -> tuple[Webhook, ...]:
    return (*(Webhook(url=url) for url in channels.webhooks), *channels.described.webhooks)


def _send_mail(relay: Relay | None, address: str, host: Host, alert: Alert, held_back: int, timeout: float) -> None:
    mail = _make_mail(host, alert, address, held_back)
    if relay is None:
        transports.run_sendmail(host, mail, timeout)
    else:
        transports.relay_mail(host, relay, mail, timeout)


def _make_mail(host: Host, alert: Alert, address: str, held_back: int) -> EmailMessage:
    from email import policy
    from email.message import EmailMessage
    from email.utils import formatdate

    mail = EmailMessage(policy.default.clone(cte_type="7bit"))
    mail["To"] = ascii_address(address)
    title = alert.title or f"{_own_name(host)}: {alert.kind} {alert.subject}"
    mail["Subject"] = " ".join(f"[kvmha] {title}".split())
    mail["Date"] = formatdate(host.wall_clock())
    # Prevents automatic replies (RFC 3834).
    mail["Auto-Submitted"] = "auto-generated"
    lines = [alert.sentence, "", *(f"{name}: {value}" for name, value in sorted(alert.facts.items()))]
    lines += [f"(held back since the last one: {held_back})"] if held_back else []
    lines += ["", alert.report] if alert.report else []
    mail.set_content("\n".join(lines) + "\n")
    if alert.page:
        name = alert.kind if alert.title else f"{alert.kind}-{alert.subject}"
        mail.add_attachment(alert.page, subtype="html", filename=f"{name}.html")
    return mail


def _send_webhook(webhook: Webhook, host: Host, alert: Alert, held_back: int, timeout: float) -> None:
    transports.post(host, webhook, render_payload(host, alert, held_back), timeout)


def render_payload(host: Host, alert: Alert, held_back: int) -> str:
    """Return the JSON for a webhook."""
    import json

    return json.dumps(
        {
            "kind": alert.kind,
            "subject": alert.subject,
            "text": alert.sentence,
            "node": _own_name(host),
            "at": round(host.wall_clock(), 3),
            "facts": dict(alert.facts),
            "held_back": held_back,
            "remedies": plain(printed_remedies(alert.sentence)),
        }
    )


def _own_name(host: Host) -> str:
    from kvmha.nodes import own_name

    try:
        return own_name(host)
    except OSError:
        return ""
