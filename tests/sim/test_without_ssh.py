"""The manual's table of who needs root's ssh, against the cases of the driver on nodes that have no ssh."""

from __future__ import annotations

import functools
import re
from pathlib import Path

from tests.sim import driver
from tests.sim.verbs import find_cases

PAGE = Path(__file__).resolve().parents[2] / "docs/files-ports-security.md"


def list_commands(*rows):
    """Return the commands in these rows of the table."""
    cells = dict(re.findall(r"(?m)^\| (.+?) \| (.+) \|$", PAGE.read_text()))
    return [command for row in rows for command in re.findall(r"`(?:kvmha )?(.+?)`", cells[row])]


def is_case_of(case, command):
    return f"{case.line} ".startswith(f"{command} ")


@functools.cache
def fails_without_ssh(case):
    world = case.world()
    try:
        for node in world.nodes.values():
            node.missing_programs = {*node.missing_programs, "ssh"}
        return world.finish(driver.start(world, case)).rc != 0
    finally:
        world.close()


def test_a_command_that_fails_without_ssh_is_in_the_table():
    listed = list_commands("fails", "covers only this node")
    others = {case.line: case for case in find_cases() if not any(is_case_of(case, command) for command in listed)}
    assert [line for line, case in others.items() if fails_without_ssh(case)] == []


def test_a_command_that_is_said_to_fail_does():
    cases = {
        command: [case for case in find_cases() if is_case_of(case, command)] for command in list_commands("fails")
    }
    assert [command for command, own in cases.items() if own and not any(map(fails_without_ssh, own))] == []
    assert [command for command, own in cases.items() if not own] == [
        "guest console",
        "host check --via",
        "migrate --measure-disks",
    ]
