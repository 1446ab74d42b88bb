"""Records from the JSON that kvmha has stored, or that another node has sent: the reverse of ``record.plain``.

A later kvmha may have written more fields, which are ignored; an earlier one fewer, which get their defaults. A state
is any string, whatever its ``Literal`` lists: one of a later kvmha is kept, and written back as it came.
"""

from __future__ import annotations

import ast
import functools
import itertools
import sys

from kvmha.record import Record
from kvmha.remedy import Advice, Remedy

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import Any, NoReturn, TypeVar

    R = TypeVar("R", bound=Record)
    Decoder = Callable[[object], object]

SIMPLE_TYPES: dict[str, tuple[type, ...]] = {
    "str": (str,),
    "bool": (bool,),
    "int": (int, float),
    "float": (int, float),
    "Any": (object,),
    "object": (object,),
}
"""JSON has one kind of number."""


class WrongJson(ValueError):
    """JSON that does not fit the record: the message names the field, and what it should hold."""


def from_plain(record_class: type[R], values: object) -> R:
    """Return a record from what ``json.loads`` has read, by the annotations of its fields. Raises WrongJson."""
    if not isinstance(values, dict):
        raise WrongJson(f"{record_class.__name__}: expected an object, not {values!r:.40}")
    values = record_class._from_json(values)
    fields = {}
    for field, key, decode in _decoders(record_class):  # type: ignore[arg-type]
        if key in values:
            fields[field] = decode(values[key])
        elif field in record_class._required:
            raise WrongJson(f"{record_class.__name__}: lacks the field {key}")
    if "remedy" in fields and isinstance(values.get("remedies"), list):
        fields["remedy"] = Advice(str(fields["remedy"]), (from_plain(Remedy, each) for each in values["remedies"]))
    return record_class(**fields)


def list_of(record_class: type[R]) -> Callable[[Any], tuple[R, ...]]:
    """Return the decoder of a list of records."""
    return lambda values: tuple(from_plain(record_class, each) for each in values)


@functools.cache
def _decoders(record_class: type[Record]) -> list[tuple[str, str, Decoder]]:
    """Return each field with its key and decoder. Annotations are parsed: Python 3.9 cannot evaluate ``str | None``."""
    keys = dict(record_class._json_keys)
    decoders = {}
    for base in reversed(record_class.__mro__):
        for field, text in vars(base).get("__annotations__", {}).items():
            if field in record_class._fields:
                subject = f"{record_class.__name__}.{keys.get(field, field)}"
                names = vars(sys.modules[base.__module__])
                decoders[field] = _make_decoder(ast.parse(text, mode="eval").body, names, subject)
    return [(field, keys.get(field, field), decode) for field, decode in decoders.items()]


def _make_decoder(annotation: ast.expr, names: Mapping[str, Any], subject: str) -> Decoder:
    """Return the decoder for a type; ``names`` are those of its module, where the classes of records are found."""
    name = "str" if _is_state(annotation, names) else ast.unparse(annotation)

    def refuse(value: object) -> NoReturn:
        raise WrongJson(f"{subject}: expected {name}, not {value!r:.40}")

    if isinstance(annotation, ast.BinOp):
        return _make_union_decoder(annotation, names, subject)
    if name in SIMPLE_TYPES:
        return lambda value: value if isinstance(value, SIMPLE_TYPES[name]) else refuse(value)
    if not isinstance(annotation, ast.Subscript):
        return lambda value: from_plain(names[name], value)
    parts = annotation.slice.elts if isinstance(annotation.slice, ast.Tuple) else [annotation.slice]
    inner = [_make_decoder(part, names, subject) for part in parts if not isinstance(part, ast.Constant)]

    def decode_mapping(value: object) -> object:
        return {key: inner[1](item) for key, item in value.items()} if isinstance(value, dict) else refuse(value)

    def decode_tuple(value: object) -> object:
        if not isinstance(value, (list, tuple)) or len(inner) not in (1, len(value)):
            refuse(value)
        return tuple(decode(item) for decode, item in zip(itertools.cycle(inner), value))

    return decode_mapping if name.startswith(("dict[", "Mapping[")) else decode_tuple


def _is_state(annotation: ast.expr, names: Mapping[str, Any]) -> bool:
    """Tell whether a type is a ``Literal`` or a name for one. Most such names exist for the type checker alone.

    So a module must import the records in its fields at run time; tests/unit/store/test_decoding.py holds that.
    """
    if isinstance(annotation, ast.Subscript):
        return ast.unparse(annotation.value) == "Literal"
    if not isinstance(annotation, ast.Name) or annotation.id in SIMPLE_TYPES:
        return False
    return not isinstance(names.get(annotation.id), type)


def _make_union_decoder(annotation: ast.BinOp, names: Mapping[str, Any], subject: str) -> Decoder:
    first = _make_decoder(annotation.left, names, subject)
    if isinstance(annotation.right, ast.Constant):
        return lambda value: None if value is None else first(value)
    second = _make_decoder(annotation.right, names, subject)

    def decode(value: object) -> object:
        try:
            return first(value)
        except WrongJson:
            return second(value)

    return decode
