"""The seam to kvmha 0.4, which has a command line for each call. It goes when 0.4 is no longer supported.

The calls of ``status``, ``migrate``, ``drain``, ``update`` and ``site answer`` are kept in both directions. So are
those that come in the middle of a change, or in a power failure. All others are refused.
"""

from __future__ import annotations

import json
import re
import sys
from typing import TYPE_CHECKING, Any

from kvmha.errors import UserError
from kvmha.host import CommandFailed, Completed

if TYPE_CHECKING:
    from kvmha.nodes.access import NodeAccess

HELLO = "drill at-node hello"

HELLO_TIMEOUT_S = 60.0

BOTH_WAYS = {
    "node-readiness": HELLO,
    "rto-outages": "rto --measured",
    "backup-when-idle": "backup run {name} --json --when-idle",
    "backup-last": "backup run {guest} --json --last={note}",
    "backup-give-back": "backup run {name} --give-back",
    "cluster-shutdown": "cluster shutdown --at-node {}",
    "drbd-lease": "drbd promote {name} --hold",
    "drbd-release": "drbd promote {name} --release",
    "drill-revert": "drill at-node undo",
}
"""By the name of a call, its words in 0.4. Braces stand for a field of the request, and empty ones for all as JSON."""

SENT = {**BOTH_WAYS, "ping": HELLO, "fence-prove": "fence prove --here --count={count} --node={target}"}

RECEIVED = {
    **BOTH_WAYS,
    # 0.4 would go on without this answer, which guards a guest's disks.
    "guest-disks-and-secrets": "cluster facts --of-definition",
    # Its services, which outlast the upgrade of their node.
    "drill-guard-runner": "drill at-node guard",
    "drill-guard-power": "drill at-node guard-power",
    "image-catch-up": "image at-node --catch-up",
}

REFUSED = (
    r"(drill|image|pool) at-node|backup run --from-snapshot|guest console \S+ --at-node|incidents --keep|--try-ports"
)
"""How its other calls begin."""

IN_A_LIST = ("backup-when-idle", "backup-last")
"""Their answer is the one item of a list, over several lines."""


def runs_on(access: NodeAccess, node: str) -> bool:
    """Tell whether a node has 0.4: it answers its own greeting without a protocol. Raises CommandError."""
    done = access.run(node, *format_command("ping", {}), timeout=HELLO_TIMEOUT_S, ok=None)
    values = _parse_json(done.out)
    return values is not None and "protocol" not in values


def format_command(name: str, request: dict[str, Any]) -> tuple[str, ...]:
    """Return the command of a call in SENT, without options that have no value. This release takes it as well."""
    words = (word.format(json.dumps(request), **request) for word in SENT[name].split())
    return ("kvmha", *(word for word in words if not word.endswith("=")))


def is_answer(line: str) -> bool:
    """Tell whether a line belongs to the JSON of an answer, and is no progress."""
    return line in ("[", "]", "  {", "  }") or line.startswith(('{"', "    "))


def parse_answer(name: str, done: Completed) -> object:
    """Return the values of an answer. Raises CommandFailed."""
    values = _parse_json(done.out)
    # A path that is not proven is in the cluster's records.
    if values is None and done.rc not in ((0, 1) if name == "fence-prove" else (0,)):
        raise CommandFailed(done)
    return values[0] if values and name in IN_A_LIST else values or {}


def _parse_json(output: str) -> Any:
    try:
        return json.loads("".join(filter(is_answer, output.split("\n"))))
    except ValueError:
        return None


def parse_command(argv: list[str]) -> tuple[str, str] | None:
    """Return the call that arguments of 0.4 stand for, and its request as JSON; None for other arguments.

    Raises UserError for a call that is not kept.
    """
    for name, template in RECEIVED.items():
        words = [word.removesuffix("}").partition("{") for word in template.split()]
        if len(words) == len(argv) and all(
            given.startswith(start) if brace else given == start for (start, brace, _), given in zip(words, argv)
        ):
            fields = {field: given.removeprefix(start) for (start, brace, field), given in zip(words, argv) if brace}
            if name == "guest-disks-and-secrets":
                fields["xml"] = sys.stdin.read()
            return name, fields.get("") or json.dumps(fields)
    if re.match(REFUSED, " ".join(argv)):
        raise UserError("this node has a newer kvmha than its caller (upgrade all nodes first)")
    return None


def format_answer(name: str, values: dict[str, Any], protocol: int) -> str:
    """Return an answer as 0.4 reads it, which ignores the protocol."""
    return json.dumps([values], indent=2) if name in IN_A_LIST else json.dumps({**values, "protocol": protocol})
