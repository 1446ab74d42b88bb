"""The operation that this command is in, for the doors through which changes pass; ``command_frame.frame`` sets it."""

from __future__ import annotations

from contextvars import ContextVar

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

operation: ContextVar[Any] = ContextVar("operation", default=None)

words: ContextVar[tuple[str, ...]] = ContextVar("words", default=())
"""The command line. It may have a password, so it is neither printed nor stored."""

has_result: ContextVar[bool] = ContextVar("has_result", default=False)
"""Its JSON is printed, so no refusal may follow on that output."""

CALLER_TRACES = "KVMHA_CALLER_TRACES"
"""The variable that asks a kvmha for its trace."""


def note_change() -> None:
    """Have the operation, if there is one, know that something has changed, or may have."""
    if operation.get() is not None:
        operation.get().note_change()
