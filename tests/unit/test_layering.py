"""Who imports whom in kvmha/: read from the sources, held against the house rules."""

from __future__ import annotations

import ast
import functools
import graphlib
from collections.abc import Iterator
from pathlib import Path

import pytest

import agents_package

# A room is a folder of a band, another folder of kvmha/, or a module beside them. It may import from itself and from
# the floors below its own.
BANDS = ("features", "actions", "cluster")
FEATURES = {
    "features.adopt",
    "features.apply",
    "features.backup",
    "features.drill",
    "features.guests",
    "features.imports",
    "features.incidents",
    "features.metrics",
    "features.migration",
    "features.power",
    "features.reconcile",
    "features.report",
    "features.restore",
    "features.site",
    "features.snapshots",
    "features.update",
    "lab",
}
# The part of the store that needs no foreign program, so that tools and decisions can use it.
STORE_CORE = ("kvmha.store.decoding", "kvmha.store.row", "kvmha.store.file_row", "kvmha.store.files")
STORE_CORE += ("kvmha.store.attributes", "kvmha.store.blocks")
FLOORS = (
    {"record", "module_finder", "running_command"},
    {"remedy"},
    {"errors", "problem"},
    {"host"},
    {"store.core"},
    {"policy"},
    {"tools"},
    {"store"},
    {"trace"},
    {"ocf"},
    {"nodes", "storage"},
    {"firmware", "store.decision_journal"},
    {"cluster.description"},
    {"cluster.facts", "cluster.downtime"},
    {"cluster.state", "cluster.check", "cluster.html"},
    {"cluster.whatif"},
    {"alert"},
    {"resources"},
    {"actions.admission", "actions.installation"},
    {"actions.command_frame"},
    {"actions.pools"},
    {"actions.replication", "actions.guest_data"},
    {"actions.guest_config"},
    {"actions.backup_store", "actions.images"},
    {"actions.sandbox", "actions.status"},
    FEATURES,
    {"cli"},
    {"__main__"},
)
MAY_IMPORT = {name: set().union(*FLOORS[:number]) for number, floor in enumerate(FLOORS) for name in floor}
MAY_IMPORT["policy"] = {"record", "remedy", "problem", "store.core"}
MAY_IMPORT["ocf"] -= {"tools"}
MAY_IMPORT["resources"] -= {name for name in MAY_IMPORT if name.startswith("cluster.")}

# A feature may use the verbs of another, and never its plumbing: what two of them need lies in a room below.
# By feature, the modules of others that it may import: each is the way into a verb, or has its arguments.
USES_VERBS = {
    "apply": {"migration.drain", "migration.supervision"},
    "guests": {"adopt.adopt_plan", "adopt.adopt_steps", "adopt.adopt_parameters", "adopt.adopt_utilization"},
    "update": {
        "migration.drain",
        "migration.migrate",
        "migration.context",
        "migration.supervision",
        "drill.orphaned",
        "drill.fence_proof",
    },
    "reconcile": {
        "migration.balance",
        "migration.context",
        "migration.disk_copy",
        "migration.migrate",
        "migration.supervision",
    },
    "restore": {"site.watch", "snapshots.reversible_restore", "snapshots.undo_snapshot"},
    "site": {"backup.last_backup", "backup.machine_backup", "backup.maintenance", "guests.remove"},
}

# Modules of these rooms know nothing of each other: a tool is one foreign program, a resource is one agent.
STRANGERS = ("tools", "resources")

# Definitions, their disks for QEMU, and what the configuration keeps and agents read: its whole reader needs lxml.
SHARED = ("kvmha.tools.domain", "kvmha.tools.qemu.qemu_block", "kvmha.tools.pacemaker.guest_definitions")
# The protocol that several programs speak, and the way to the bindings of the operating system.
SHARED += ("kvmha.tools.nbd.nbd_export", "kvmha.tools.packages.system_modules")
# What to install for a program that is missing.
SHARED += ("kvmha.tools.packages.package_names",)
# The way to a node, which libvirt takes too.
SHARED += ("kvmha.tools.corosync.detour", "kvmha.tools.network.network_path")

# Loaded by every monitor, many times a second.
HOT = {
    "kvmha", "kvmha.module_finder", "kvmha.record", "kvmha.host",
    "kvmha.ocf.codes", "kvmha.ocf.env", "kvmha.ocf.spec", "kvmha.ocf.agent", "kvmha.ocf.report",
    "kvmha.ocf.state_file",
    "kvmha.policy.guests.guest", "kvmha.policy.guests.guest_state", "kvmha.policy.networks.network_links",
    "kvmha.policy.drbd.promotion", "kvmha.policy.drbd.peer_data", "kvmha.policy.drbd.replica",
    "kvmha.tools.pacemaker.crm_attribute", "kvmha.tools.drbd",
    "kvmha.tools.qemu.qemu_process", "kvmha.tools.network.rtnetlink",
    "kvmha.resources.drbd", "kvmha.resources.drbd.params", "kvmha.resources.drbd.replica_state",
    "kvmha.resources.drbd.lasting_file",
    "kvmha.resources.drbd.peer_data_store", "kvmha.resources.drbd.promotion_score", "kvmha.resources.virtual_domain",
    "kvmha.resources.floating_ip", "kvmha.resources.floating_ip.params", "kvmha.resources.floating_ip.monitor",
    "kvmha.resources.virtual_domain.params", "kvmha.resources.virtual_domain.started_domains",
    "kvmha.resources.virtual_domain.firmware_watch", "kvmha.resources.virtual_domain.storage_watch",
}  # fmt: skip
LIGHT = {"__future__", "_thread", "os", "posix", "sys", "time", "select", "errno"}

IMPURE = {"os", "time", "subprocess", "datetime", "random", "socket", "pathlib", "shutil", "tempfile"}

ONLY_IN = {
    "libvirt": {"kvmha.tools.libvirt.connection", "kvmha.tools.libvirt.shutdown_watch"},
    "libvirt_qemu": {"kvmha.tools.libvirt.traced_binding", "kvmha.tools.libvirt.shutdown_watch"},
    "jinja2": {"kvmha.cluster.description.render", "kvmha.cluster.html.rendering"},
    "lxml": {"kvmha.tools.pacemaker.cib", "kvmha.tools.domain.editor", "kvmha.tools.vmware.ovf"},
    "psutil": {"kvmha.tools.linux.capacity", "kvmha.tools.linux.processes", "kvmha.tools.network.cards"},
    **{name: {"kvmha.host"} for name in ("subprocess", "multiprocessing", "pty", "_posixsubprocess", "asyncio")},
}

# What starts or signals a process, as a prefix of the name in os, posix, signal or _signal.
STARTS_PROCESSES = (
    "system",
    "popen",
    "posix_spawn",
    "spawn",
    "exec",
    "fork",
    "kill",
    "pidfd_send",
    "pthread_kill",
)


class Import:
    """One imported module: by whom, in which line, and whether the import of the importer imports it too."""

    def __init__(self, module: str, line: int, target: str, *, early: bool) -> None:
        self.module = module
        self.line = line
        self.target = target
        self.early = early

    def refused(self, why: str) -> str:
        return f"{self.module}:{self.line}: {self.target}: {why}"


@functools.cache
def modules(root: Path) -> dict[str, ast.Module]:
    """Return the syntax tree of each module below a folder, by its dotted name."""
    found = {}
    for path in sorted(root.rglob("*.py")):
        parts = path.relative_to(root.parent).with_suffix("").parts
        name = ".".join(parts[:-1] if parts[-1] == "__init__" else parts)
        found[name] = ast.parse(path.read_text(encoding="utf-8"), filename=str(path))
    return found


@pytest.fixture(scope="module", autouse=True)
def forget_trees():
    yield
    modules.cache_clear()


def imports(module: str, node: ast.AST, known: set[str], *, early: bool = True) -> Iterator[Import]:
    """Yield all imports of a module, whatever block they hide in."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Import):
            for alias in child.names:
                yield Import(module, child.lineno, alias.name, early=early)
        elif isinstance(child, ast.ImportFrom):
            # Relative imports are not written here; one shows as a module without a name, and is refused.
            source = child.module if child.module and not child.level else "."
            for alias in child.names:
                deeper = f"{source}.{alias.name}"
                yield Import(module, child.lineno, deeper if deeper in known else source, early=early)
        elif isinstance(child, ast.If) and isinstance(child.test, ast.Name) and child.test.id == "TYPE_CHECKING":
            for part in child.body:
                yield from imports(module, ast.Module([part], []), known, early=False)
            for part in child.orelse:
                yield from imports(module, ast.Module([part], []), known, early=early)
        else:
            later = isinstance(child, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda))
            yield from imports(module, child, known, early=early and not later)


HOLD_DRBD = ("kvmha.resources.virtual_domain.disks.drbd_disks", "kvmha.resources.virtual_domain.libvirt_hook")
"""A guest promotes its disks with the code of the agents of DRBD, and so with their guards."""


def room(module: str) -> str:
    if module in STORE_CORE:
        return "store.core"
    if module in ("kvmha.store.decision_journal", "kvmha.store.decision_reader"):
        # It asks nodes/ for this node's name.
        return "store.decision_journal"
    parts = module.split(".")[1:]
    return ".".join(parts[: 2 if parts and parts[0] in BANDS else 1])


def short(name: str) -> str:
    """Return a feature, or one of its modules, as USES_VERBS has it."""
    return name.removeprefix("kvmha.").removeprefix("features.")


def wrong_direction(seen: Import) -> Iterator[str]:
    mine = room(seen.module)
    theirs = room(seen.target)
    if seen.target == ".":
        yield seen.refused("write the whole name of the module")
    elif seen.target.partition(".")[0] != "kvmha" or not theirs:
        return
    elif not mine:
        yield seen.refused("the package itself imports nothing")
    elif mine not in MAY_IMPORT:
        yield seen.refused(f"give the room {mine} its place in MAY_IMPORT")
    elif theirs != mine and {mine, theirs} <= FEATURES:
        if short(seen.target) not in USES_VERBS.get(short(mine), ()):
            yield seen.refused(f"no verb of {theirs} that {mine} uses (move what both need to a shared room)")
    elif theirs != mine and theirs not in MAY_IMPORT[mine]:
        yield seen.refused(f"{mine} may not import {theirs}")
    elif seen.target.startswith(SHARED) or (
        seen.module in HOLD_DRBD and seen.target.startswith("kvmha.resources.drbd")
    ):
        return
    elif theirs == mine and mine in STRANGERS and seen.target.split(".")[2:3] != seen.module.split(".")[2:3]:
        yield seen.refused(f"modules of {mine} do not import each other")


def wrong_library(seen: Import) -> Iterator[str]:
    top = seen.target.partition(".")[0]
    if top in ONLY_IN and seen.module not in ONLY_IN[top]:
        yield seen.refused(f"only {' and '.join(sorted(ONLY_IN[top]))} may")
    if room(seen.module) == "policy" and top in IMPURE:
        yield seen.refused("policy decides on values, and asks nothing of the machine")
    if seen.module in HOT and seen.early and seen.target not in LIGHT | HOT:
        yield seen.refused("a hot module imports it inside the action that needs it")


# Beside host, two files that run alone, without the package: one in a node, the other at the far end of its line.
MAY_START_PROCESSES = {"kvmha.lab.shell_service", "kvmha.lab.shell_client"}


def starts_processes(module: str, tree: ast.Module) -> Iterator[str]:
    """Yield each place outside host/ that names a function which starts or signals a process."""
    if room(module) == "host" or module in MAY_START_PROCESSES:
        return
    doors = ("os", "posix", "signal", "_signal")
    for node in ast.walk(tree):
        names = []
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in doors:
            names = [node.attr]
        elif isinstance(node, ast.ImportFrom) and node.module in doors:
            names = [alias.name for alias in node.names]
        for name in names:
            if name.startswith(STARTS_PROCESSES):
                yield f"{module}:{node.lineno}: {name}: only kvmha.host starts and signals processes"


def violations(root: Path) -> list[str]:
    trees = modules(root)
    found = []
    for module, tree in trees.items():
        for seen in imports(module, tree, set(trees)):
            found += [*wrong_direction(seen), *wrong_library(seen)]
        found += starts_processes(module, tree)
    return found


def small_tree(folder: Path, path: str, source: str) -> None:
    """Write a package with the module in question and one that it can import."""
    for name, text in (("tools/drbd.py", "import os"), (path, source)):
        file = folder / "kvmha" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text + "\n")


def test_imports_run_one_way(checkout: Path) -> None:
    assert violations(checkout / "kvmha") == []


def test_features_use_the_verbs_that_are_listed_and_not_each_other_in_turn(checkout: Path) -> None:
    trees = modules(checkout / "kvmha")
    used = {}
    for name in (name for name in trees if room(name) in FEATURES):
        for seen in imports(name, trees[name], set(trees)):
            if seen.target.startswith("kvmha.") and room(seen.target) in FEATURES - {room(name)}:
                used.setdefault(short(room(name)), set()).add(short(seen.target))
    assert used == USES_VERBS
    graphlib.TopologicalSorter({name: {verb.partition(".")[0] for verb in used[name]} for name in used}).prepare()


def test_the_folders_are_few_and_each_says_what_belongs_there(checkout: Path) -> None:
    trees = modules(checkout / "kvmha")
    folders = {f"kvmha.{path.parent.name}" for path in checkout.glob("kvmha/*/__init__.py")}
    assert len(folders) <= 16
    for band in BANDS:
        folders |= {f"kvmha.{band}.{path.parent.name}" for path in checkout.glob(f"kvmha/{band}/*/__init__.py")}
    assert [name for name in sorted(folders) if len((ast.get_docstring(trees[name]) or "").splitlines()) < 3] == []


def test_every_hot_resource_is_known(checkout: Path) -> None:
    folder = checkout / "kvmha/resources"
    resources = {f"kvmha.resources.{path.stem}" for path in (*folder.glob("[!_]*.py"), *folder.glob("[!_]*/"))}
    assert resources <= HOT


@pytest.mark.parametrize(
    ("path", "source", "said"),
    [
        pytest.param("policy/quorum.py", "from kvmha.host import Host", "policy may not import host", id="upwards"),
        pytest.param(
            "features/site/pull.py",
            "from kvmha.features.backup.node_work import LOCK",
            "no verb of features.backup",
            id="plumbing",
        ),
        pytest.param(
            "features/power/ups.py",
            "import kvmha.features.guests.remove",
            "no verb of features.guests",
            id="verb-of-another-user",
        ),
        pytest.param(
            "actions/sandbox/boot.py",
            "import kvmha.features.backup.run",
            "actions.sandbox may not import features.backup",
            id="shared-room",
        ),
        pytest.param("policy/quorum.py", "import time", "policy decides on values", id="policy-asks-the-clock"),
        pytest.param("tools/ip.py", "from kvmha.tools import drbd", "do not import each other", id="tool-imports-tool"),
        pytest.param(
            "resources/drbd.py",
            "def f():\n  import kvmha.cli.main",
            "may not import cli",
            id="inside-a-function",
        ),
        pytest.param("tools/network/rtnetlink.py", "import json", "inside the action", id="hot-and-heavy"),
        pytest.param(
            "tools/network/rtnetlink.py",
            "try:\n  import re\nexcept ImportError: pass",
            "inside the action",
            id="hot-in-a-block",
        ),
        pytest.param("record.py", "from kvmha.errors import UserError", "record may not import errors", id="record"),
        pytest.param("lab/nodes.py", "import subprocess", "only kvmha.host may", id="subprocess"),
        pytest.param("lab/nodes.py", "import os\nos.killpg(1, 9)", "only kvmha.host starts and signals", id="kill"),
        pytest.param("lab/nodes.py", "from os import execv", "only kvmha.host starts and signals", id="from-os"),
        pytest.param(
            "cli/monitoring/status.py", "import libvirt", "only kvmha.tools.libvirt.connection and", id="libvirt"
        ),
        pytest.param(
            "cli/monitoring/status.py", "from lxml import etree", "only kvmha.tools.domain.editor and", id="lxml"
        ),
        pytest.param("attic/box.py", "import kvmha.host", "give the room attic its place", id="unknown-room"),
        pytest.param("lab/nodes.py", "from .plan import Plan", "write the whole name", id="relative"),
        pytest.param("__init__.py", "import kvmha.host", "the package itself imports nothing", id="package"),
    ],
)
def test_a_wrong_import_is_found(tmp_path: Path, path: str, source: str, said: str) -> None:
    small_tree(tmp_path, path, source)
    assert any(said in sentence for sentence in violations(tmp_path / "kvmha"))


@pytest.mark.parametrize(
    ("path", "source"),
    [
        pytest.param("tools/ip.py", "TYPE_CHECKING = False\nif TYPE_CHECKING:\n  import typing", id="for-the-checker"),
        pytest.param("tools/ip.py", "def announce():\n  import json", id="inside-the-action"),
        pytest.param("features/site/switch.py", "import kvmha.features.guests.remove", id="feature-uses-verb"),
        pytest.param("host.py", "import os\nos.posix_spawn", id="host-starts-processes"),
        pytest.param("cli/monitoring/status.py", "from kvmha import __version__", id="the-version"),
        pytest.param("resources/drbd.py", "from kvmha.tools import drbd", id="resource-uses-tool"),
    ],
)
def test_a_right_import_is_left_alone(tmp_path: Path, path: str, source: str) -> None:
    small_tree(tmp_path, path, source)
    assert violations(tmp_path / "kvmha") == []


def calls(tree: ast.Module) -> set[str]:
    """Return what a module calls, by the last two parts of each name: ``self._host.run`` is ``host.run``."""
    names = (ast.unparse(node.func) for node in ast.walk(tree) if isinstance(node, ast.Call))
    return {".".join(part.lstrip("_") for part in name.split(".")[-2:]) for name in names}


WORK = {
    *(f"host.{name}" for name in ("run", "run_interactive", "start", "start_streaming", "kill", "sleep", "poll")),
    *(f"host.{name}" for name in ("write", "rewrite", "remove", "rename", "lock")),
    *(f"access.{name}" for name in ("run", "run_interactive", "follow")),
    *(f"{view}.{name}" for view in ("live", "LiveCluster(host)") for name in ("edit", "edit_when_quiet")),
}


def test_the_command_line_keeps_to_arguments_and_printing(checkout: Path) -> None:
    trees = modules(checkout / "kvmha")
    assert {name: work for name in trees if room(name) == "cli" and (work := calls(trees[name]) & WORK)} == {}


def test_the_command_line_opens_no_frame(checkout: Path) -> None:
    trees = modules(checkout / "kvmha")
    frames = {"operate", "record_task", "record_repairs"}
    called = {name: {call.rpartition(".")[2] for call in calls(trees[name])} for name in trees if room(name) == "cli"}
    assert [name for name in called if called[name] & frames] == []


def test_there_is_one_way_to_another_node(checkout: Path) -> None:
    trees = modules(checkout / "kvmha")
    assert [name for name, tree in trees.items() if calls(tree) & {"ssh.argv", "RemoteHost"}] == ["kvmha.nodes.access"]


def test_there_is_no_circle_of_imports(checkout: Path) -> None:
    """Imports inside of functions count; those for the type checker never run."""
    trees = modules(checkout / "kvmha")
    graph = {}
    for name, tree in trees.items():
        body = [part for part in tree.body if not isinstance(part, ast.If) or ast.unparse(part.test) != "TYPE_CHECKING"]
        graph[name] = {seen.target for seen in imports(name, ast.Module(body, []), set(trees))} - {name}
    assert set(graphlib.TopologicalSorter(graph).static_order()) >= set(trees)


def test_the_type_checker_has_a_block_only_where_that_spares_an_import(checkout: Path) -> None:
    """Agents, has-work, --help and Tab do without typing. Others keep only a circle or a slow import there."""
    trees = modules(checkout / "kvmha")
    of_agents = {".".join(path.relative_to(checkout).with_suffix("").parts) for path in agents_package.find_modules()}
    known = set(trees)
    of_help = {name for name in trees if room(name) == "cli"}
    unread = [name for name in of_help if "add(subparsers" in ast.unparse(trees[name])]
    unread += ["kvmha.cli.completion", "kvmha.features.reconcile.triggers"]
    loaded = set(unread)
    while unread:
        name = unread.pop()
        new = {seen.target for seen in imports(name, trees[name], known) if seen.early} & (known - loaded)
        loaded |= new
        unread += new
    of_help |= loaded
    needless = []
    for name, tree in trees.items():
        blocks = [part for part in tree.body if isinstance(part, ast.If) and ast.unparse(part.test) == "TYPE_CHECKING"]
        hidden = {seen.target for block in blocks for seen in imports(name, block, known)}
        is_light = name in of_help or not of_agents.isdisjoint((name, f"{name}.__init__"))
        if not is_light and hidden & {"typing", "collections.abc"}:
            needless.append(name)
    assert needless == []
