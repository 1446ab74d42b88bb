"""The starts of guests that their agents have timed: each node keeps its own in a file, and in a private attribute.

Both hold words of the form RESOURCE,EPOCH,MILLISECONDS. A word of any other form is ignored.
"""

from __future__ import annotations

import contextlib
import re

from kvmha.host import CommandError, Host
from kvmha.store.files import START_TIMES
from kvmha.tools.pacemaker import attrd_updater
from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib.node_status import OperationResult

ATTRIBUTE = "kvmha-start-times"

MAX_STARTS = 200
"""The newest ones stay, so those of removed guests go in time."""

TIMEOUT_S = 5.0

WORD = re.compile(r"([^,]+),([0-9]{1,12}),([0-9]{1,12})")


def publish(host: Host, since_boot: str) -> None:
    """Tell the cluster this node's starts, and keep them beyond a reboot. Raises CommandError."""
    kept = START_TIMES.read_text(host)
    last = {start.resource: start for start in _parse(f"{kept} {since_boot}", "")}
    newest = sorted(last.values(), key=lambda start: start.at)[-MAX_STARTS:]
    text = " ".join(f"{start.resource},{start.at},{start.took_ms}" for start in newest)
    if text != kept.strip():
        with contextlib.suppress(OSError):
            START_TIMES.write_text(host, f"{text}\n")
    if text:
        attrd_updater.write(host, ATTRIBUTE, text, timeout=TIMEOUT_S)


def query(host: Host) -> tuple[OperationResult, ...]:
    """Return the starts of all nodes that are online; none if the cluster does not answer."""
    try:
        texts = attrd_updater.query_all(host, ATTRIBUTE, timeout=TIMEOUT_S) or {}
    except CommandError:
        return ()
    return tuple(start for node, text in sorted(texts.items()) for start in _parse(text, node))


def _parse(text: str, node: str) -> list[OperationResult]:
    return [
        OperationResult(
            node=node,
            resource=found[1].partition(":")[0],
            agent=GUEST_AGENT,
            operation="start",
            interval_ms=0,
            rc=0,
            call=0,
            at=int(found[2]),
            reason="",
            took_ms=int(found[3]),
            can_reload=False,
        )
        for word in text.split()
        if (found := WORD.fullmatch(word))
    ]
