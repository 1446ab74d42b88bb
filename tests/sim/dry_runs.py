"""A dry run changes nothing, and refuses what the run refuses."""

from __future__ import annotations

import re

from kvmha.cli import main
from tests.sim import invariants, pair

REFUSED = 2

is_checked = True
"""Whether ``assert_refused`` types the dry run too; not in the quick run."""

CHANGES = re.compile(r"^(write|remove|rename) /(?!run/|tmp/|var/cache/)|^cibadmin --patch|^attrd_updater .*--update")
"""Steps that leave something which ``describe`` does not compare: tasks, notes, claims, the status section."""

MEASUREMENT = re.compile(r'\s*<nvpair [^>]*name="kvmha-(places-|fence-proof)[^>]*>')
"""What timers publish in the configuration, also while a command runs."""


def has_dry_run(words):
    """Tell whether the verb of a command has --dry-run, and it is not given."""
    try:
        return getattr(main.make_parser(words).parse_args(words), "dry_run", None) is False
    except SystemExit:
        return False


def is_refused(done):
    """Tell it of a dry run. That of cluster apply has the exit codes of diff, and says so in words."""
    return done.rc == REFUSED or "would be refused: " in done.out + done.err


def type_dry_run(world, node, words):
    """Type a command with --dry-run, check that it has changed nothing, and return what it did."""
    steps = []
    of_story = world.on_step

    def note_step(process, name):
        if process.origin is command and CHANGES.search(name):
            steps.append((process.node, name))
        return of_story and of_story(process, name)

    before = describe(world)
    world.note(f"{node}# kvmha {' '.join(words)} --dry-run")
    world.on_step = note_step
    command = world.start(node, "kvmha", *words, "--dry-run")
    done = world.finish(command)
    world.on_step = of_story
    world.note_end(done)
    after = describe(world)
    changed = [f"{at.name}: {name}" for at, name in steps if not _is_passing(at, name, steps)]
    changed += [str(name) for name in before | after if before.get(name) != after.get(name)]
    assert not changed, f"kvmha {' '.join(words)} --dry-run has changed: {changed}"
    assert "Traceback" not in done.err, done.err
    return done


def _is_passing(node, step, steps):
    """Tell whether a step is on a file that the command has made and removed, such as the probe of a shared folder."""
    path = step.partition(" ")[2]
    is_own = (node, f"write {path}") in steps or "/.kvmha-probe-" in path
    return is_own and node.files.find(path) is None


def describe(world):
    """Return configurations, files and volumes, the guests' processes, and the data of images that no guest has open.

    The invariants judge the disks that are open: their guests write all the time.
    """
    state = {name: MEASUREMENT.sub("", str(value)) for name, value in pair.describe_state(world).items()}
    qemus = invariants.find_qemus(world)
    for qemu in qemus:
        state[f"{qemu.name} on {qemu.node.name}"] = (qemu.process.pid, qemu.process.started_at, qemu.is_executing)
    opened = {disk.image.path for qemu in qemus for disk in qemu.disks.values()}
    for node in world.nodes.values():
        for path, entry in node.files.walk("/srv"):
            content = getattr(entry, "content", None)
            if path not in opened and hasattr(content, "records"):
                state[f"the data of {path} on {node.name}"] = dict(content.records)
    return state
