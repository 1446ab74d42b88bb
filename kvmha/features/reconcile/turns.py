"""Give each guest its turn in a step of the watch: one whose repair fails in every run must not hold up the others."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeVar

from kvmha.errors import UserError
from kvmha.host import CommandError

T = TypeVar("T")


def repair_each(items: Iterable[T], repair: Callable[[T], object]) -> None:
    """Repair one after the other. Raises UserError at the end, with all that has failed."""
    errors = []
    for item in items:
        try:
            repair(item)
        except (CommandError, UserError, OSError) as error:
            errors.append(str(error))
    if errors:
        raise UserError("; ".join(errors))
