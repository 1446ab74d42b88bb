"""Two checks that mypy lacks, for development only (pyproject.toml names this file).

- ``Record.replace`` takes the fields of its record, with their types, as ``dataclasses.replace`` does. So does a
  function that hands them on, and says so with ``**changes: FieldOf[Replica]``.
- In ``state in (A, B)`` each member must be a value that the state can have. mypy checks that only for ``==``.
"""

from __future__ import annotations

from mypy import errorcodes
from mypy.expandtype import expand_type_by_instance
from mypy.maptype import map_instance_to_supertype
from mypy.nodes import ARG_NAMED_OPT, TypeInfo
from mypy.plugin import Plugin
from mypy.types import (
    CallableType,
    Instance,
    LiteralType,
    NoneType,
    TupleType,
    TypeVarType,
    flatten_nested_unions,
    get_proper_type,
)

RECORD = "kvmha.record.Record"
FIELD_OF = "kvmha.record.FieldOf"


class KvmhaPlugin(Plugin):
    """Tells mypy which calls the functions below check."""

    def get_function_signature_hook(self, fullname):
        return expand_fields if find_changed_record(getattr(self._find_node(fullname), "type", None)) else None

    def get_method_signature_hook(self, fullname):
        class_name, _, name = fullname.rpartition(".")
        owner = self._find_node(class_name)
        if not isinstance(owner, TypeInfo):
            return None
        if name == "replace" and owner.has_base(RECORD):
            return expand_replace
        return expand_fields if find_changed_record(getattr(owner.get_method(name), "type", None)) else None

    def get_method_hook(self, fullname):
        return check_members if fullname == "builtins.tuple.__contains__" else None

    def _find_node(self, fullname):
        symbol = self.lookup_fully_qualified(fullname) if "." in fullname else None
        return symbol.node if symbol else None


def find_changed_record(signature):
    """Return R for a function whose last parameter is ``**changes: FieldOf[R]``."""
    if not isinstance(signature, CallableType) or not signature.is_kw_arg:
        return None
    last = get_proper_type(signature.arg_types[-1])
    return last.args[0] if isinstance(last, Instance) and last.type.fullname == FIELD_OF else None


def expand_replace(context):
    return with_fields(context.default_signature, context.type)


def expand_fields(context):
    return with_fields(context.default_signature, find_changed_record(context.default_signature))


def with_fields(signature, record):
    """Return a signature with the fields of a record, each optional, in place of its ``**changes``."""
    record = get_proper_type(record)
    if isinstance(record, TypeVarType):
        record = get_proper_type(record.upper_bound)
    if not isinstance(record, Instance) or record.type.fullname == RECORD:
        return signature
    constructor = record.type.get_method("__init__")
    declared = expand_type_by_instance(constructor.type, map_instance_to_supertype(record, constructor.info))
    fields = dict(zip(declared.arg_names[1:], declared.arg_types[1:]))
    for name in signature.arg_names[:-1]:
        fields.pop(name, None)
    return signature.copy_modified(
        name=(signature.name or "").replace(" of Record", f" of {record.type.name}"),
        arg_names=[*signature.arg_names[:-1], *fields],
        arg_types=[*signature.arg_types[:-1], *fields.values()],
        arg_kinds=[*signature.arg_kinds[:-1], *(ARG_NAMED_OPT for _ in fields)],
    )


def check_members(context):
    """Report each constant in a tuple that the value before ``in`` can never be."""
    members = get_proper_type(context.type)
    possible = list_literals(context.arg_types[0][0])
    if isinstance(members, TupleType) and possible:
        for member in members.items:
            values = list_literals(getattr(get_proper_type(member), "last_known_value", None) or member)
            if values and not values & possible:
                report_member(context, f"{min(values)!r} is none of {sorted(possible)}")
    return context.default_return_type


def report_member(context, message):
    """Report past the filter in which mypy tries ``__contains__``: that one drops all errors."""
    filters = context.api.msg.errors._watchers
    innermost = filters.pop()
    context.api.fail(message, context.context, code=errorcodes.COMPARISON_OVERLAP)
    filters.append(innermost)


def list_literals(declared):
    """Return the strings that a type allows; nothing if it allows anything else but None."""
    parts = [get_proper_type(part) for part in flatten_nested_unions([declared])]
    parts = [part for part in parts if not isinstance(part, NoneType)]
    if all(isinstance(part, LiteralType) and isinstance(part.value, str) for part in parts):
        return {part.value for part in parts}
    return set()


def plugin(_version):
    """Return the plugin's class: mypy's entry point."""
    return KvmhaPlugin
