"""The parameters and actions of an agent, as rows of its table.

The table is the only place where a parameter is named. It drives parsing, defaults, validation, the metadata XML and
the tables in the documentation.
"""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.policy.cluster.cluster_snapshot import ResourceRole

# The words that ocf_is_true knows (resource-agents, ocf-shellfuncs), whatever their case, and their opposites. A word
# that is neither is an error here, where the shell reads it as "no".
_TRUE = ("1", "yes", "true", "on", "y", "t", "ja")
_FALSE = ("0", "no", "false", "off", "n", "f", "nein")


class ParamError(ValueError):
    """A parameter has a wrong value; the message names the parameter, the value and what would be right."""


class Param(Record):
    """One parameter of an agent."""

    name: str
    shortdesc: str
    longdesc: str
    kind: str = "string"
    """``string``, ``integer`` or ``boolean``: the content types that every metadata reader knows."""
    default: str = ""
    required: bool = False
    identity: bool = False
    """The parameter names the resource itself: stop, probe and monitor need it too. Never reloadable."""
    unique_group: str = ""
    minimum: int | None = None
    maximum: int | None = None
    choices: tuple[str, ...] = ()

    @property
    def reloadable(self) -> bool:
        """Tell whether a change may be taken over without a restart: true for all that does not name the resource."""
        return not self.identity

    def parse(self, text: str) -> Any:
        """Return the value of a text: str, int or bool. Raises ParamError."""
        if self.kind == "boolean":
            value = text.strip().lower()
            if value in _TRUE:
                return True
            if value in _FALSE:
                return False
            raise self._error(text, "true or false")
        if self.kind == "integer":
            return self._parse_integer(text)
        if self.choices and text not in self.choices:
            raise self._error(text, f"one of {', '.join(choice or '(empty)' for choice in self.choices)}")
        return text

    def _parse_integer(self, text: str) -> int:
        expected = "a whole number"
        if self.minimum is not None and self.maximum is not None:
            expected += f" from {self.minimum} to {self.maximum}"
        elif self.minimum is not None:
            expected += f" of at least {self.minimum}"
        # int() alone would also take 1_000 and the digits of other scripts.
        if "_" in text or not text.isascii():
            raise self._error(text, expected)
        try:
            value = int(text, 10)
        except ValueError:
            raise self._error(text, expected) from None
        too_small = self.minimum is not None and value < self.minimum
        too_large = self.maximum is not None and value > self.maximum
        if too_small or too_large:
            raise self._error(text, expected)
        return value

    def _error(self, text: str, expected: str) -> ParamError:
        return ParamError(f'{self.name}="{text}" is not {expected}')


class Action(Record):
    """One action that an agent advertises; times in seconds."""

    name: str
    timeout: int
    interval: int | None = None
    depth: int | None = None
    role: ResourceRole = ""


def parse_params(table: tuple[Param, ...], texts: dict[str, str]) -> tuple[dict[str, Any], list[str]]:
    """Return the values of all parameters by the table, and an error message for each that is wrong or missing.

    A wrong value is replaced by its default, so that an action which must not fail on a tuning parameter can go on. A
    parameter that was given as an empty text counts as not given, as in Pacemaker's own handling.
    """
    values: dict[str, Any] = {}
    errors: list[str] = []
    for param in table:
        text = texts.get(param.name, "")
        default = param.parse(param.default) if param.default else _empty_value(param)
        if not text:
            if param.required:
                errors.append(f"{param.name} is not set")
            values[param.name] = default
            continue
        try:
            values[param.name] = param.parse(text)
        except ParamError as error:
            errors.append(str(error))
            values[param.name] = default
    return values, errors


def _empty_value(param: Param) -> Any:
    return {"string": "", "integer": None, "boolean": False}[param.kind]
