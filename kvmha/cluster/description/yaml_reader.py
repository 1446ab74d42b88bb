"""Read YAML by a table of fields, and report all mistakes at once with line and field.

The document is composed, not loaded: a loaded dict has no lines and no duplicate keys, and has turned the password 0123
into a number.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import yaml

from kvmha.cluster.description import parsers
from kvmha.policy.cluster.secret_names import (
    HIDDEN,
    has_secret_address,
    hide_addresses,
    hide_logins,
    is_hidden,
    is_secret,
)
from kvmha.policy.values.formats import format_list
from kvmha.problem import Problem
from kvmha.record import Record
from kvmha.tools.pacemaker.cib import escaping

BOOL = "tag:yaml.org,2002:bool"
NULL = "tag:yaml.org,2002:null"
MERGE = "tag:yaml.org,2002:merge"
"""The key <<, which merges the fields of other groups (yaml.org/type/merge.html)."""

TRUE_WORDS = ("yes", "true", "on")
"""How YAML 1.1 spells true, in any case (yaml.org/type/bool.html); PyYAML follows it."""

LONGEST_SHOWN = 60
LOGIN = re.compile(r"://[^/]*:[^/]*@")
"""A name and a password in an address."""

OPTION_NAME_CHARACTERS = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-")


MOST_VALUES = 200_000
"""Most fields and values of a document, with aliases resolved; a guest has about twenty."""

PROBE_FIELDS = ("probe", "services")
"""The fields with the addresses of guests' services."""

RECIPIENTS = "recipients"


FILE = "file"
APPLIED = "applied"
"""The fields of a value that stands in a file. The cluster's copy has the second for a probe, which it needs whole."""

ReadFile = Callable[[str], str]
"""Returns the value in a file, by its path as it is written. Raises ValueError, whose message does not show that."""


class Unwritten(yaml.ScalarNode):  # type: ignore[misc]
    """A value that the text does not have, at the place of what stands for it."""

    def __init__(self, value: str, written: yaml.Node) -> None:
        super().__init__("tag:yaml.org,2002:str", value, written.start_mark, written.end_mark)


class TooManyValues(Exception):
    """A document has more than MOST_VALUES values."""


class Key(Record):
    """What the keys of a map name, and the parser of such a name."""

    noun: str
    parse: Callable[[str], Any]
    expects: str


class Field(Record):
    """One field: its name, its meaning, and its valid values.

    The shape is ``value`` (text, given to ``parse``), ``values`` (a list of such), ``flag`` (yes or no),
    ``fields`` (one group of the fields ``inner``), ``records`` (a list of such groups; with ``may_be_one``, a group
    alone is a list of one) or ``options`` (names with one value each, which another program validates; those in
    ``taken`` are refused with the reason given there; with ``key`` they are names of things, such as nodes). A group
    becomes a value of the class ``make``; one that is left out has the defaults of its fields, or is None if it is
    ``optional``; one that ``may_be_none`` has its defaults if it is that word, and is not
    left empty. No message and no copy shows a value
    that ``is_secret``.

    Options, and values that are ``free``, belong to another program, and stay as they were typed, even if they are a
    boolean, a number or null in YAML: ``pcmk_reboot_action: off`` does not become ``false``.
    """

    name: str
    help: str
    expects: str
    shape: str = "value"
    parse: Callable[[str], Any] = str
    required: bool = False
    default: Any = None
    inner: tuple[Field, ...] = ()
    make: type[Record] = Record
    taken: tuple[tuple[str, str], ...] = ()
    may_be_one: bool = False
    optional: bool = False
    may_be_none: bool = False
    is_secret: bool = False
    free: bool = False
    key: Key | None = None


def number_field(name: str, unit: str, least: int, most: int, help: str, **more: Any) -> Field:
    """Return a field for a whole number of ``unit``; an empty unit is a plain number."""
    expects = f"{unit or 'a number'} from {least} to {most}"
    return Field(name=name, parse=parsers.number(least, most), help=help, expects=expects, **more)


def choice_field(name: str, choices: tuple[str, ...], help: str, **more: Any) -> Field:
    """Return a field for one of a few words."""
    expects = format_list(choices, "or")
    # Free, because on and off are words here as well.
    return Field(name=name, parse=parsers.one_of(*choices), free=True, help=help, expects=expects, **more)


def flag_field(name: str, help: str, **more: Any) -> Field:
    """Return a field for yes or no."""
    return Field(name=name, shape="flag", help=help, expects="yes or no, without quotes", **more)


def path_field(name: str, help: str, **more: Any) -> Field:
    """Return a field for an absolute path."""
    return Field(name=name, parse=parsers.absolute_path, help=help, expects="an absolute path", **more)


def names_field(name: str, nouns: str, parse: Callable[[str], str], help: str) -> Field:
    """Return a field for a list of names, which is empty by default; ``nouns`` are what they name."""
    return Field(name=name, shape="values", parse=parse, default=(), help=help, expects=f"a list of names of {nouns}")


def make_mistake(line: int, place: str, message: str) -> Problem:
    """Return a mistake at a line; its place, such as ``guests[0].prefers``, is the subject."""
    return Problem(subject=place, said=message, numbers={"line": line})


class Reader:
    """Reads a composed document by a table of fields, and collects the mistakes in it.

    A field that is not valid is absent from the returned dicts, so that validation across fields can go on with the
    rest. Unless ``keeps_all``, text that an older Pacemaker would cut off is not valid either. A text that
    ``is_applied`` is not held to rules that came later.

    Each secret may be written as ``{file: PATH}``. It is hidden unless there is ``read_secret``, or for a probe
    ``read_probe``. ``kept`` has, by place, the values that hidden ones stand for.
    """

    def __init__(
        self,
        *,
        keeps_all: bool = False,
        is_applied: bool = False,
        read_secret: ReadFile | None = None,
        read_probe: ReadFile | None = None,
        kept: Mapping[str, str] = {},
    ) -> None:
        self.mistakes: list[Problem] = []
        self.secrets: dict[str, yaml.ScalarNode] = {}
        """The secret options that were read, by place."""
        self.addresses: dict[str, yaml.ScalarNode] = {}
        """The URLs that the cluster needs whole, by place."""
        self.probes: list[yaml.ScalarNode] = []
        """Those of them whose path may have a token."""
        self._keeps_all = keeps_all
        self._read_secret_file = read_secret
        self._read_probe_file = read_probe
        self._kept = kept
        self.is_applied = is_applied
        self._lines: dict[str, int] = {}
        self._single_groups: list[str] = []
        self._taken_over: dict[tuple[int, str], dict[str, yaml.Node]] = {}
        self._visited = 0

    def report(self, place: str, message: str) -> None:
        """Add a mistake at a place that was read, such as ``guests[0].prefers``."""
        for single_group in self._single_groups:
            # A single group in place of a list is named as it is written, without a number.
            if place.startswith(f"{single_group}[0]"):
                place = single_group + place[len(single_group) + len("[0]") :]
        self.mistakes.append(make_mistake(self._line(place), place, message))

    def report_all(self, errors: Iterable[tuple[str, str]]) -> None:
        """Add a mistake for each place and message."""
        for place, message in errors:
            self.report(place, message)

    def list_hidden(self) -> list[str]:
        """Return the places of the values that were copied from where kvmha had hidden them."""
        return [place for place, node in {**self.secrets, **self.addresses}.items() if is_hidden(node.value)]

    def report_hidden(self) -> None:
        """Add a mistake for each such value."""
        for place in self.list_hidden():
            self.report(place, f"{HIDDEN} stands for a hidden password (write the real value)")

    def is_given(self, place: str) -> bool:
        """Tell whether the text has an optional field."""
        return place in self._lines

    def _line(self, place: str) -> int:
        """Return the line of a place, or of the group that it would belong to."""
        inside = place
        while inside not in self._lines:
            inside = inside[: max(inside.rfind("."), inside.rfind("["), 0)]
        return self._lines[inside]

    def group(self, node: yaml.Node, fields: tuple[Field, ...], place: str) -> dict[str, Any]:
        """Return the values of a group of fields by name, defaults filled in."""
        self._visit(node, place)
        names = [field.name for field in fields]
        if not isinstance(node, yaml.MappingNode):
            self.report(place, f"{_describe_node(node)} (expected the fields {', '.join(names)})")
            return {}
        nodes = self._fields_in(node, place, names)
        values: dict[str, Any] = {}
        for field in fields:
            inside = _join(place, field.name)
            if field.name in nodes:
                try:
                    values[field.name] = self._read_field(nodes[field.name], field, inside)
                except ValueError as error:
                    self.report(inside, f"{error} (expected {field.expects})")
            elif field.required:
                self._lines[inside] = self._lines[place]
                self.report(inside, f"missing (expected {field.expects})")
            else:
                values |= defaults((field,))
        return values

    def _fields_in(self, node: yaml.MappingNode, place: str, names: list[str] | None = None) -> dict[str, yaml.Node]:
        """Return a group's nodes by name, only those in ``names`` if given; its own fields override those from <<."""
        nodes: dict[str, yaml.Node] = {}
        for key, value in node.value:
            if key.tag == MERGE:
                continue
            name = key.value if isinstance(key, yaml.ScalarNode) else _describe_node(key)
            inside = _join(place, name)
            if name in nodes:
                problem = f"given twice (first in line {self._lines[inside]})"
                self.mistakes.append(make_mistake(_line_number(key), inside, problem))
                continue
            self._visit(key, inside)
            if names is None or name in names:
                nodes[name] = value
                continue
            similar = difflib.get_close_matches(name, names, n=1)
            hint = f"did you mean {similar[0]}?" if similar else f"fields: {', '.join(names)}"
            self.report(inside, f"unknown field ({hint})")
        for key, value in node.value:
            if key.tag == MERGE:
                self._visit(key, _join(place, "<<"))
                nodes = {**self._merged_fields(value, place, names), **nodes}
        return nodes

    def _merged_fields(self, node: yaml.Node, place: str, names: list[str] | None) -> dict[str, yaml.Node]:
        """Return the fields that << merges from one or several groups, of which the first takes precedence."""
        groups = node.value if isinstance(node, yaml.SequenceNode) else [node]
        shared: dict[str, yaml.Node] = {}
        for group in groups:
            if isinstance(group, yaml.MappingNode):
                # Groups that merge each other twice would double the work with each level.
                key = (id(group), place)
                if key not in self._taken_over:
                    self._taken_over[key] = self._fields_in(group, place, names)
                shared = {**self._taken_over[key], **shared}
            else:
                problem = f"{_describe_node(group)} (expected groups to take fields from, such as *NAME)"
                self.report(_join(place, "<<"), problem)
        return shared

    def _read_field(self, node: yaml.Node, field: Field, place: str) -> Any:
        """Return one field's value. Raises ValueError if it is not valid as a whole."""
        if field.is_secret:
            return self._read_secret(self._resolve(node, field, place, is_named_secret=True), field, place)
        if field.may_be_none and isinstance(node, yaml.ScalarNode):
            if node.value != "none":
                raise ValueError(_describe_node(node))
            return defaults(field.inner)
        if field.may_be_none and isinstance(node, yaml.MappingNode):
            errors = len(self.mistakes)
            values = self.group(node, field.inner, place)
            if len(self.mistakes) == errors and not any(values.values()):
                raise ValueError("empty")
            return values
        if field.shape == "value":
            node = self._resolve(node, field, place) if field.name in PROBE_FIELDS else node
            value = self._read_value(node, field)
            self._note_address(node, field, place)
            return value
        if field.shape == "flag":
            return _parse_flag(node)
        if field.shape == "fields":
            return self.group(node, field.inner, place)
        if field.shape == "options":
            return self._read_options(node, field, place)
        if node.tag == NULL:
            return ()
        if field.may_be_one and isinstance(node, yaml.MappingNode):
            self._single_groups.append(place)
            return (self.group(node, field.inner, place),)
        if not isinstance(node, yaml.SequenceNode):
            raise ValueError(_describe_node(node))
        if field.shape == "records":
            return tuple(self.group(item, field.inner, f"{place}[{n}]") for n, item in enumerate(node.value))
        return self._read_values(node, field, place)

    def _resolve(self, node: yaml.Node, field: Field, place: str, *, is_named_secret: bool = False) -> yaml.Node:
        """Return the value that a file has, or that a hidden one stands for; else the node. Raises ValueError."""
        kept = self._kept.get(place)
        if kept and node.value in (HIDDEN, hide_addresses(kept)):
            return Unwritten(kept, node)
        pairs = node.value if isinstance(node, yaml.MappingNode) else ()
        inner = {key.value: value for key, value in pairs if isinstance(key, yaml.ScalarNode)}
        if inner.keys() - {APPLIED} != {FILE}:
            return node
        path = _typed_text(inner[FILE])
        read = self._read_probe_file if field.name in PROBE_FIELDS else self._read_secret_file
        if read is None:
            return inner.get(APPLIED) or Unwritten(HIDDEN, node)
        value = read(path)
        if not is_named_secret and not has_secret_address(value):
            raise ValueError(f"{path}: only passwords, keys and URLs with a path can stand in a file")
        return Unwritten(value, node)

    def _read_secret(self, node: yaml.Node, field: Field, place: str) -> Any:
        if node.tag.startswith("!"):
            raise ValueError("begins with !, which is not text for YAML without quotes")
        text = _typed_text(node)
        try:
            value = field.parse(text)
        except ValueError:
            raise ValueError("not valid") from None
        if isinstance(node, yaml.ScalarNode) and (is_secret(field.name) or has_secret_address(text) or text == HIDDEN):
            self.secrets[place] = node
        return value

    def _note_address(self, node: yaml.ScalarNode, field: Field, place: str) -> None:
        if "://" in node.value:
            self.addresses[place] = node
            self.probes += [node] if field.name in PROBE_FIELDS else []

    def _read_value(self, node: yaml.Node, field: Field) -> Any:
        text = _typed_text(node) if field.free else _scalar_text(node)
        if node.tag == BOOL and not field.free:
            raise ValueError(f'"{text}" is a boolean in YAML unless quoted')
        try:
            value = field.parse(text)
        except ValueError:
            shown = hide_addresses(text) if field.name in (*PROBE_FIELDS, RECIPIENTS) else hide_logins(text)
            raise ValueError(f'not valid: "{_shorten(shown)}"') from None
        if not (field.free or self._keeps_all) and hide_logins(text) != text:
            raise ValueError(f'has a password: "{_shorten(hide_logins(text))}"')
        if self._is_cut(text):
            raise ValueError(f'"{_shorten(hide_addresses(text))}" {escaping.REASON}')
        return value

    def _is_cut(self, text: str) -> bool:
        return not self._keeps_all and escaping.is_truncated(text) and text not in self._kept.values()

    def _read_values(self, node: yaml.SequenceNode, field: Field, place: str) -> tuple[Any, ...]:
        """Return a list's values, with None for each that is not valid."""
        values: list[Any] = []
        for number, written in enumerate(node.value):
            inside = f"{place}[{number}]"
            self._visit(written, inside)
            try:
                item = self._resolve(written, field, inside) if field.name == RECIPIENTS else written
                values.append(self._read_value(item, field))
                if field.name == RECIPIENTS and (has_secret_address(values[-1]) or values[-1] == HIDDEN):
                    self.secrets[inside] = item
            except ValueError as error:
                self.report(inside, f"{error} (expected {field.expects})")
                values.append(None)
        return tuple(values)

    def _read_options(self, node: yaml.Node, field: Field, place: str) -> dict[str, str]:
        """Return names and values as text. No message shows a value, because it may be a password."""
        if node.tag == NULL:
            return {}
        if not isinstance(node, yaml.MappingNode):
            raise ValueError("a list" if isinstance(node, yaml.SequenceNode) else "one value")
        options: dict[str, str] = {}
        last = ""
        for name, written in self._fields_in(node, place).items():
            inside = _join(place, name)
            try:
                value = self._resolve(written, field, inside, is_named_secret=field.key is None and is_secret(name))
            except ValueError as unread:
                self.report(inside, str(unread))
                continue
            taken = dict(field.taken).get(name)
            is_rest = is_secret(last) and value.tag == NULL and value.start_mark.index == value.end_mark.index
            if is_rest:
                # {password: one,two}: the name would be the end of the password.
                self.report(_join(place, last), "the value is cut off at a comma (put the value in quotes)")
            elif value.tag.startswith("!"):
                self.report(inside, "begins with !, which is not text for YAML (put the value in quotes)")
            elif taken:
                self.report(inside, taken)
            elif error := self._find_key_error(name, field.key):
                self.report(inside, error)
            elif not isinstance(value, yaml.ScalarNode) or not value.value:
                self.report(inside, "not a single value (expected text, a number, true or false)")
            elif not value.value.isprintable():
                sign = "no-break space" if "\u00a0" in value.value else "control character"
                self.report(inside, f"{sign} in its value (expected one line of text)")
            elif self._is_cut(value.value):
                self.report(inside, f"{escaping.REASON} (expected other text)")
            else:
                options[name] = value.value
                has_secret = has_secret_address(value.value) or value.value == HIDDEN
                if field.name in PROBE_FIELDS and value.value != HIDDEN:
                    self._note_address(value, field, inside)
                elif has_secret or (field.key is None and is_secret(name)):
                    self.secrets[inside] = value
            last = last if is_rest or field.key is not None else name
        return options

    def _find_key_error(self, name: str, key: Key | None) -> str:
        if name and OPTION_NAME_CHARACTERS.issuperset(name) and (key is None or self.is_applied):
            return ""
        if key is None:
            return "not a valid option name (expected letters, digits, _ and -)"
        try:
            key.parse(name)
        except ValueError:
            return f"not the name of {key.noun} (expected {key.expects})"
        return f"{escaping.REASON} (expected another name)" if self._is_cut(name) else ""

    def _visit(self, node: yaml.Node, place: str) -> None:
        """Store the line of a place; a field begins at its name, which may be above its value.

        Raises TooManyValues, which aliases can cause in a short document.
        """
        self._visited += 1
        if self._visited > MOST_VALUES:
            raise TooManyValues
        self._lines.setdefault(place, _line_number(node))


def defaults(fields: tuple[Field, ...]) -> dict[str, Any]:
    """Return the values of a group that is left out."""
    return {
        field.name: defaults(field.inner) if field.shape == "fields" and not field.optional else field.default
        for field in fields
    }


def build_record(values: dict[str, Any], fields: tuple[Field, ...], make: type[Record]) -> Any:
    """Return the dicts of a valid document as the records that the table names."""
    built = dict(values)
    for field in fields:
        if field.shape == "fields" and values[field.name] is not None:
            built[field.name] = build_record(values[field.name], field.inner, field.make)
        elif field.shape == "records":
            built[field.name] = tuple(build_record(item, field.inner, field.make) for item in values[field.name])
    return make(**built)


def _join(place: str, name: str) -> str:
    return f"{place}.{name}" if place else name


def _line_number(node: yaml.Node) -> int:
    number: int = node.start_mark.line + 1
    return number


def _scalar_text(node: yaml.Node) -> str:
    """Return a scalar as it was written. Raises ValueError for anything else."""
    if not isinstance(node, yaml.ScalarNode) or node.tag == NULL:
        raise ValueError(_describe_node(node))
    text: str = node.value
    return text


def _typed_text(node: yaml.Node) -> str:
    """Return a scalar as it was written, whatever its type in YAML. Raises ValueError if it is empty."""
    if not isinstance(node, yaml.ScalarNode):
        raise ValueError(_describe_node(node))
    text: str = node.value
    if not text:
        raise ValueError("no value")
    return text


def _parse_flag(node: yaml.Node) -> bool:
    """Return a boolean of YAML. Raises ValueError for anything else."""
    text = _scalar_text(node)
    if node.tag != BOOL:
        raise ValueError(f'not valid: "{_shorten(text)}"')
    return text.lower() in TRUE_WORDS


def _describe_node(node: yaml.Node) -> str:
    if isinstance(node, yaml.SequenceNode):
        return "a list"
    if isinstance(node, yaml.MappingNode):
        return "a group of fields"
    return "no value" if node.tag == NULL else f'a single value: "{_shorten(node.value)}"'


def _shorten(text: str) -> str:
    """Return the beginning of a text for a message, without the password in an address."""
    shown = LOGIN.sub(f"://{HIDDEN}@", text)
    return shown if len(shown) <= LONGEST_SHOWN else shown[:LONGEST_SHOWN] + "..."
