"""The starts of guests that their agents have timed: each node keeps its own in a file, and in a private attribute.

Both hold words of the form RESOURCE,EPOCH,MILLISECONDS. A word of any other form is ignored.
"""

from __future__ import annotations

import contextlib
import re

from kvmha.host import Host
from kvmha.store.attributes import TIMED_STARTS
from kvmha.store.files import START_TIMES
from kvmha.tools.pacemaker import node_attributes
from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib.node_status import OperationResult

MAX_STARTS = 200
"""The newest ones stay, so those of removed guests go in time."""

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
        node_attributes.write(host, TIMED_STARTS, text)


def query(host: Host) -> tuple[OperationResult, ...]:
    """Return the starts of all nodes that are online; none if the cluster does not answer."""
    texts = node_attributes.try_of_all_nodes(host, TIMED_STARTS)
    return tuple(start for node, text in texts.items() for start in _parse(text, node))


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
