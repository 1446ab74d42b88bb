"""What bash offers at a press of Tab (packaging/bash-completion/kvmha): verbs, options, and names of the cluster.

It is called as ``kvmha --complete WORD...``, with the unfinished word at the end. Everything comes from the parsers.
"""

from __future__ import annotations

import argparse

from kvmha.cli.offered_verbs import list_offered
from kvmha.record import Record
from kvmha.tools.pacemaker.cib_names import CibNames, read_names

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from kvmha.host import Host

    MakeParser = Callable[[list[str]], argparse.ArgumentParser]

FILE_NAME_IS_WANTED = 1
"""The exit code by which bash offers the names of files instead."""

FILES = ("DIR", "FILE", "FILE|NAME", "FOLDER", "PATH", "cluster.yaml", "field=value")
"""What parsers call a value that is the name of a file, or may have one in it (``disk=/srv/web1.qcow2``)."""


class _Place(Record):
    """Where in a command line the unfinished word is."""

    parser: argparse.ArgumentParser
    argument: argparse.Action | None
    """The option or argument whose value it is; None if there is none left."""
    values: tuple[str, ...] = ()
    """The values that this argument has already."""


def print_candidates(words: Sequence[str], host: Host, make_parser: MakeParser) -> int:
    """Print what the last word can become, one a line, and return the exit code."""
    candidates = find_candidates(words, host, make_parser)
    if candidates is None:
        return FILE_NAME_IS_WANTED
    print("\n".join(candidates))
    return 0


def find_candidates(words: Sequence[str], host: Host, make_parser: MakeParser) -> list[str] | None:
    """Return what the last word can become; None if it is the name of a file."""
    *before, unfinished = _join_assignments(words) or [""]
    option, is_assigned, value = unfinished.partition("=") if unfinished.startswith("--") else ("", "", unfinished)
    parser = make_parser(before)
    place = _find_place(parser, [*before, option] if is_assigned else before)
    if place is None:
        return []
    if unfinished.startswith("-") and not is_assigned:
        return _options(place.parser, unfinished, before)
    if place.argument is None:
        return _options(place.parser, unfinished, before) if not unfinished else []
    verb = next((word for word in before if not word.startswith("-")), "")
    names = _values(place, verb, host)
    if names is None:
        return None
    return [name for name in names if name.startswith(value)]


def _join_assignments(words: Iterable[str]) -> list[str]:
    """Put together what bash takes apart: it has ``--node=n1`` as three words."""
    joined: list[str] = []
    for word in words:
        if joined and (word == "=" or joined[-1].endswith("=")):
            joined[-1] += word
        else:
            joined.append(word)
    return joined


def _find_place(parser: argparse.ArgumentParser, words: Iterable[str]) -> _Place | None:
    """Return where the word after these is; None behind a word that is not a verb."""
    arguments = _arguments(parser)
    option: argparse.Action | None = None
    values: tuple[str, ...] = ()
    for word in words:
        if option is not None:
            option = None
        elif word.startswith("-"):
            named = parser._option_string_actions.get(word)
            option = named if named is not None and named.nargs != 0 else None
        elif arguments and isinstance(arguments[0], argparse._SubParsersAction):
            if word not in arguments[0].choices:
                return None
            parser = arguments[0].choices[word]
            arguments = _arguments(parser)
            values = ()
        elif arguments and arguments[0].nargs in ("*", "+", argparse.REMAINDER):
            values += (word,)
        else:
            arguments = arguments[1:]
    return _Place(parser=parser, argument=option or next(iter(arguments), None), values=values)


def _arguments(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    return [action for action in parser._actions if not action.option_strings]


def _options(parser: argparse.ArgumentParser, unfinished: str, given: Sequence[str]) -> list[str]:
    """Return the options that begin so, without those that are there already and cannot be repeated."""
    names = []
    for action in parser._actions:
        is_given = not isinstance(action, argparse._AppendAction) and set(action.option_strings) & set(given)
        if action.help != argparse.SUPPRESS and not is_given:
            names += [name for name in action.option_strings if name.startswith("--") and name.startswith(unfinished)]
    return names


def _values(place: _Place, verb: str, host: Host) -> Iterable[str] | None:
    """Return what an argument takes; None for the name of a file, nothing where it is not known."""
    argument = place.argument
    if isinstance(argument, argparse._SubParsersAction):
        return [choice.dest for choice in list_offered(place.parser, argument)]
    if argument is None or argument.choices:
        return [str(choice) for choice in (argument and argument.choices) or ()]
    kind = argument.metavar
    if kind in FILES:
        return None
    if kind == "EVENT":
        return _event_words(place.values, read_names(host))
    if kind == "DRILL":
        from kvmha.features.drill.catalogue import DRILLS

        return [drill.name for drill in DRILLS]
    # A lab has nodes and guests of its own.
    names = () if verb == "lab" else _names(str(kind), verb, read_names(host))
    return [name for name in names if name not in place.values]


def _names(kind: str, verb: str, names: CibNames) -> Iterable[str]:
    resources = names.drbd if verb == "drbd" else names.resources
    return {"NODE": names.nodes, "GUEST": names.guests, "RESOURCE": resources}.get(kind, ())


def _event_words(words: Iterable[str], names: CibNames) -> Iterable[str]:
    """Return what can follow these words of ``kvmha whatif``: another event, or what the last one is given."""
    from kvmha.cluster.whatif.event_table import EVENTS, THEN

    expected: tuple[str, ...] = ()
    for word in words:
        expected = expected[1:] if expected else EVENTS.get(word, ((), ""))[0]
    return _names(expected[0], "whatif", names) if expected else (*EVENTS, THEN)
