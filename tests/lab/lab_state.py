"""What a test must leave in the shared lab as it found it: the configuration, the units, and /etc/kvmha."""

from __future__ import annotations

import os
import re
from pathlib import Path
from xml.etree import ElementTree

from kvmha.record import Record
from kvmha.tools.pacemaker.cib import history_marks

FOLDERS = ("/etc/kvmha", "/etc/systemd/system")

UNITS = re.compile(r"(?:kvmha-\S+\.(?:timer|path)|(?:kvmha-exporter|ssh|corosync|pacemaker)\.service)")
"""The units that run until somebody stops them; so do those that a test starts by systemd-run."""

PASSING = re.compile(r"run-|kvmha-(?!test-)")
"""What kvmha itself starts by systemd-run, such as the check after a migration, ends by itself."""

RECORDS = re.compile(
    r"dc-version|last-lrm-refresh|kvmha-fence-proof|kvmha-fenced|kvmha-fence-levels|kvmha-update|kvmha-places-.*"
)
"""Names of the pairs in which Pacemaker and kvmha keep what has happened, which is no setting."""

DEFAULTS = {("target-role", "Started"), ("standby", "off")}
"""Pairs that say what holds without them."""


class LabState(Record):
    """``files`` has a mode and a content, or the target of a link, by node and path; ``units`` are the active ones."""

    configuration: str
    files: dict
    units: frozenset


def read_state(lab):
    """Return the state of a lab of containers whose nodes all have power."""
    nodes = [node.name for node in lab.plan.nodes]
    return LabState(
        configuration=lab.run(nodes[0], "cibadmin", "--query", "--scope", "configuration", timeout=60).out,
        files={(node, path): content for node in nodes for path, content in _read_files(lab, node)},
        units=frozenset((node, unit) for node in nodes for unit in _list_units(lab, node)),
    )


def find_differences(before, after):
    """Return a line for each thing that was added, removed or changed."""
    lines = _compare("configuration", parse_settings(before.configuration), parse_settings(after.configuration))
    lines += [f"{node}: {path}: {_name_change(before.files, after.files, (node, path))}"
              for node, path in _list_changed(before.files, after.files)]  # fmt: skip
    lines += [f"{node}: {unit}: was started" for node, unit in sorted(after.units - before.units)]
    return lines + [f"{node}: {unit}: was stopped" for node, unit in sorted(before.units - after.units)]


def put_back(lab, before, after):
    """Undo the differences, so that the next test does not fail for them."""
    for node, unit in after.units - before.units:
        lab.run(node, "systemctl", "stop", unit, timeout=120, ok=None)
    changed = _list_changed(before.files, after.files)
    for node, path in changed:
        _write_file(Path(f"/proc/{lab.leader(node)}/root{path}"), before.files.get((node, path)))
    for node in {node for node, path in changed if "/systemd/" in path}:
        lab.run(node, "systemctl", "daemon-reload", timeout=60)
    for node, unit in before.units - after.units:
        lab.run(node, "systemctl", "start", unit, timeout=120, ok=None)
    if parse_settings(before.configuration) != parse_settings(after.configuration):
        replace = ("cibadmin", "--replace", "--scope", "configuration", "--xml-pipe")
        lab.run(lab.plan.nodes[0].name, *replace, given=before.configuration, timeout=60)


def parse_settings(configuration):
    """Return what a configuration says, by the path to each element; ids of pairs and empty sets say nothing."""
    settings = {}

    def visit(element, path):
        # The watch has these for seconds, and Recovery sees that they go.
        if element.get("id", "").startswith(history_marks.PREFIX):
            return
        if element.tag == "nvpair":
            name = element.get("name")
            value = element.get("value")
            if not RECORDS.fullmatch(name) and (name, value) not in DEFAULTS:
                settings[f"{path} {name}"] = value
            return
        is_set = element.tag.endswith(("_attributes", "_property_set", "utilization"))
        path = f"{path} {element.tag if is_set else element.get('id', element.tag)}"
        if element.attrib and not is_set:
            settings[path] = " ".join(f"{name}={value}" for name, value in sorted(element.attrib.items()))
        for child in element:
            visit(child, path)

    for section in ElementTree.fromstring(configuration):
        visit(section, "")
    return settings


def _compare(what, before, after):
    return [
        f"{what}:{key}: {_name_change(before, after, key)}: {after.get(key, before.get(key))[:120]}"
        for key in _list_changed(before, after)
    ]


def _list_changed(before, after):
    return [key for key in sorted(before.keys() | after.keys()) if before.get(key) != after.get(key)]


def _name_change(before, after, key):
    return "added" if key not in before else "removed" if key not in after else "changed"


def _read_files(lab, node):
    root = f"/proc/{lab.leader(node)}/root"
    for folder in FOLDERS:
        for parent, _, names in os.walk(f"{root}{folder}"):
            for path in (Path(parent, name) for name in names):
                content = os.readlink(path) if path.is_symlink() else (path.stat().st_mode & 0o777, path.read_bytes())
                yield str(path).removeprefix(root), content


def _write_file(path, content):
    path.unlink(missing_ok=True)
    if content is None:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, str):
        path.symlink_to(content)
    else:
        path.write_bytes(content[1])
        path.chmod(content[0])


def _list_units(lab, node):
    listing = ("systemctl", "list-units", "--state=active", "--type=service,timer,path", "--plain", "--no-legend")
    transient = Path(f"/proc/{lab.leader(node)}/root/run/systemd/transient")
    names = (line.split()[0] for line in lab.run(node, *listing, timeout=60).out.splitlines())
    return [
        name for name in names if UNITS.fullmatch(name) or ((transient / name).exists() and not PASSING.match(name))
    ]
