"""Frozen, keyword-only values at a fraction of the import cost of dataclasses.

Agents are started many times a second, and ``import dataclasses`` alone would double the time that one monitor takes.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Generic, TypeVar

    from typing_extensions import Self, dataclass_transform

    T = TypeVar("T")

    class FieldOf(Any, Generic[T]):  # type: ignore[misc]
        """The type of ``**changes`` that go to ``replace`` of a record T: tests/mypy_plugin.py checks each call."""

else:

    def dataclass_transform(**_options):
        """Stand in for the checker's decorator, which means nothing at run time."""
        return lambda cls: cls


@dataclass_transform(frozen_default=True, kw_only_default=True)
class Record:
    """Base of all values: the annotations of a class are its fields, a class attribute is a field's default."""

    _fields: tuple[str, ...] = ()
    _required: frozenset[str] = frozenset()
    _known: frozenset[str] = frozenset()
    _json_keys: tuple[tuple[str, str], ...] = ()
    """Fields whose key in JSON is not their name, with that key: scripts and stored files keep their words."""
    _json_properties: tuple[str, ...] = ()
    """Properties that JSON has beside the fields."""
    _problem_keys: tuple[str, ...] = ()
    """The keys in JSON of the problems that it holds (``kvmha.problem``)."""

    def __init_subclass__(cls) -> None:
        own = (name for name in cls.__dict__.get("__annotations__", ()) if not name.startswith("_"))
        cls._fields = (*cls._fields, *(name for name in own if name not in cls._fields))
        cls._required = frozenset(name for name in cls._fields if not hasattr(cls, name))
        cls._known = frozenset(cls._fields)

    def __init__(self, **values: Any) -> None:
        if not self._required <= values.keys() <= self._known:
            for name in self._fields:
                if name in self._required and name not in values:
                    raise TypeError(f"{type(self).__name__} lacks the field {name}")
            raise TypeError(f"{type(self).__name__} has no field {', '.join(sorted(values.keys() - self._known))}")
        self.__dict__.update(values)

    def __setattr__(self, name: str, value: object) -> None:
        raise AttributeError(f"{type(self).__name__}.{name} is frozen")

    def __delattr__(self, name: str) -> None:
        raise AttributeError(f"{type(self).__name__}.{name} is frozen")

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Record) and type(self) is type(other) and self._values() == other._values()

    def __hash__(self) -> int:
        return hash((type(self), self._values()))

    def __repr__(self) -> str:
        inside = ", ".join(f"{name}={value!r}" for name, value in zip(self._fields, self._values()))
        return f"{type(self).__name__}({inside})"

    def _values(self) -> tuple[Any, ...]:
        return tuple(getattr(self, name) for name in self._fields)

    def _to_json(self, _problem_keys: tuple[str, ...]) -> dict[str, Any]:
        keys = dict(self._json_keys)
        return {keys.get(name, name): getattr(self, name) for name in self._fields + self._json_properties}

    @classmethod
    def _from_json(cls, values: dict[str, Any]) -> dict[str, Any]:
        return values

    def replace(self, **changes: Any) -> Self:
        """Return a copy in which the named fields have new values."""
        own = self.__dict__
        if not own.keys() <= self._known:
            # What a class remembers of its values would be wrong for others.
            own = {name: value for name, value in own.items() if name in self._known}
        return type(self)(**{**own, **changes})


MESSAGE_AS_SAID = (("message", "said"),)
"""For ``_json_keys``: in JSON a message for people has the key ``said``."""


def plain(value: object, problem_keys: tuple[str, ...] = ()) -> Any:
    """Turn records, and what they hold, into the dicts and lists that JSON knows."""
    if isinstance(value, Record):
        return {key: plain(inner, value._problem_keys) for key, inner in value._to_json(problem_keys).items()}
    if isinstance(value, (list, tuple)):
        return [plain(inner, problem_keys) for inner in value]
    if isinstance(value, dict):
        return {str(key): plain(inner, problem_keys) for key, inner in value.items()}
    return value
