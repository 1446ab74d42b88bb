"""The journal of a node: what services print goes into it, and journalctl reads it."""

from __future__ import annotations

import json
import re
import sys

from kvmha.host import dates, system_log
from tests.sim.programs import NotPlayed, program
from tests.sim.tools.sh import become, parse_options
from tests.sim.tools.units import complete_name

OWN_FIELDS = ("PRIORITY", "UNIT", "_SYSTEMD_UNIT")
"""All other fields of an entry are kvmha's, and lack their prefix."""


def write_entry(node, identifier, text, **fields):
    node.log.append((node.wall_clock(), identifier, text, {"PRIORITY": system_log.INFO, **fields}))


class JournalStream:
    """The output of a service. Its lines are part of the world's story too, but for those that a timer repeats."""

    def __init__(self, node, unit, identifier):
        self.node = node
        self.unit = unit
        self.identifier = identifier
        self.rest = b""
        self.holders = 0

    def write(self, data):
        *lines, self.rest = (self.rest + data).split(b"\n")
        for line in (line.decode("utf-8", "replace") for line in lines if line):
            is_repeated = self.node.world.is_in_background and any(entry[2] == line for entry in self.node.log[-20:])
            write_entry(self.node, self.identifier, line, _SYSTEMD_UNIT=self.unit)
            if is_repeated:
                continue
            self.node.world.note(f"{self.node.name}: {self.unit.removesuffix('.service') or self.identifier}: {line}")

    def closed(self):
        self.write(b"\n")


@program("systemd-cat")
def systemd_cat(process):
    _, option, *argv = process.argv
    if not option.startswith("--identifier=") or argv[0].startswith("-"):
        raise NotPlayed(" ".join(process.argv))
    stream = JournalStream(process.node, "", option.partition("=")[2])
    for fd in (1, 2):
        process.close(fd)
        process.keep(stream, fd)
    return become(process, argv)


@program("logger")
def logger(process):
    if process.argv[1:] != ("--journald",):
        raise NotPlayed(" ".join(process.argv))
    pairs = (line.split("=", 1) for line in process.read_input().splitlines())
    fields = {name.removeprefix(system_log.PREFIX): value for name, value in pairs}
    write_entry(process.node, fields.pop("SYSLOG_IDENTIFIER"), fields.pop("MESSAGE"), **fields)


def _describe(entry):
    at, identifier, text, fields = entry
    named = {name if name in OWN_FIELDS else system_log.PREFIX + name: value for name, value in fields.items() if value}
    values = {name: list(value) if isinstance(value, (tuple, list)) else str(value) for name, value in named.items()}
    return {"__REALTIME_TIMESTAMP": str(int(at * 1e6)), "SYSLOG_IDENTIFIER": identifier, "MESSAGE": text, **values}


def _is_selected(fields, matches):
    """Tell whether an entry has, for one of the alternatives between the signs +, a wanted value of every field."""
    alternatives = [[match.split("=", 1) for match in words.split()] for words in " ".join(matches).split(" + ")]
    return any(all([name, fields.get(name)] in pairs for name, _value in pairs) for pairs in alternatives)


def _list_boots(node):
    """Print the present boot alone: the entries do not tell theirs."""
    now = node.wall_clock()
    times = (f"Day {dates.format_utc(at)} UTC" for at in (now - (node.world.clock - node.booted_at), now))
    sys.stdout.write(f"IDX BOOT ID FIRST ENTRY LAST ENTRY\n  0 {node.boots:032x} {' '.join(times)}\n")


@program("journalctl")
def journalctl(process):
    if process.argv[1:] == ("--list-boots", "--utc", "--no-pager"):
        _list_boots(process.node)
        return
    options, matches = parse_options(
        process, "since= lines= output= output-fields= identifier= unit= grep= reverse follow all no-pager"
    )
    matches += [word.replace("--identifier", "SYSLOG_IDENTIFIER") for word in process.argv if "--identifier=" in word]
    matches += [f"_SYSTEMD_UNIT={complete_name(options['unit'])}"] if "unit" in options else []
    if options.get("output") not in ("json", "cat"):
        raise NotPlayed(" ".join(process.argv))
    log = process.node.log
    since = float(options.get("since", "@0").removeprefix("@"))
    count = options.get("lines")

    def show(entries, count=None):
        chosen = [
            each for each in (_describe(entry) for entry in entries if entry[0] >= since) if _is_selected(each, matches)
        ]
        chosen = [each for each in chosen if re.search(options.get("grep", ""), each["MESSAGE"])]
        chosen = chosen[max(len(chosen) - int(count), 0) :] if count else chosen
        for fields in reversed(chosen) if "reverse" in options else chosen:
            sys.stdout.write((json.dumps(fields) if options["output"] == "json" else fields["MESSAGE"]) + "\n")

    show(log, count)
    while "follow" in options:
        seen = len(log)
        process.world.wait_until(lambda seen=seen: len(log) > seen)
        show(log[seen:])
