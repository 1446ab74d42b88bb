"""Type a command that has to be refused, and check that it has harmed nothing."""

from __future__ import annotations

import contextlib
import difflib
import shlex

from kvmha.errors import UserError
from kvmha.tools.pacemaker.cib import editor, guest_definitions
from tests.sim import dry_runs, invariants, remedies
from tests.sim.dry_runs import describe
from tests.sim.forks import call_in_fork
from tests.sim.guest_stories import edit_cib
from tests.sim.guests import STOP
from tests.sim.moments import held
from tests.sim.tools import images


@contextlib.contextmanager
def unharmed(world, what):
    before = describe(world)
    yield
    world.settle()
    after = describe(world)
    changed = [name for name in before | after if before.get(name) != after.get(name)]
    differences = "\n".join(text for name in changed for text in _compare(name, before.get(name), after.get(name)))
    assert not changed, f"{what} has changed:\n{differences}"


def assert_refused(world, line, message, *, node="n1", rc=2):
    """Check that the command is refused, and its dry run with the same words."""
    words = shlex.split(line)
    if dry_runs.is_checked and rc == dry_runs.REFUSED and dry_runs.has_dry_run(words):
        call_in_fork(lambda: _assert_dry_run_refused(world, node, words, message))
    assert_run_refused(world, line, message, node=node, rc=rc)


def assert_run_refused(world, line, message, *, node="n1", rc=2):
    """Check that of the command alone, as for a reason that shows only when it begins to write."""
    with unharmed(world, f"kvmha {line}"):
        done = world.kvmha(node, line, rc=rc)
        assert message in done.out + done.err, done.out + done.err
    remedies.check_refusal(world, node, done)


def _assert_dry_run_refused(world, node, words, message):
    done = dry_runs.type_dry_run(world, node, words)
    said = done.out + done.err
    assert dry_runs.is_refused(done), f"the dry run of {words} exits with {done.rc}: {said}"
    assert message in said, said


def call_for_error(world, call, *, node="n1", error=UserError):
    """Call a function with a node's host, and return the text of the error that it has to raise."""
    errors = []

    def play(process):
        try:
            call(process.node.host)
        except error as raised:
            errors.append(str(raised))

    done = world.finish(world.nodes[node].spawn(["kvmha"], play=play))
    assert errors, f"not refused: {done.err}"
    return errors[0]


def assert_call_refused(world, call, message, **options):
    """For a guard that lies behind other checks of its command."""
    with unharmed(world, "the call"):
        said = call_for_error(world, call, **options)
        assert message in said, said


def _compare(name, before, after):
    return difflib.unified_diff(str(before).splitlines(), str(after).splitlines(), str(name), n=0, lineterm="")


def replace_by_namesake(world, name):
    """Remove a guest of ``clusters.add_guest``, and add one with its name and disks, and another UUID."""
    files = world.nodes["n1"].files
    path = f"/root/{name}.xml"
    world.guests.allow(name, STOP)
    world.kvmha("n1", f"guest remove {name} --confirm {name}", rc=0)
    files.put(path, files.read(path).decode().replace("1</uuid>", "2</uuid>"))
    world.kvmha("n1", f"guest add {path}", rc=0)
    world.settle()
    world.guests.end_orders(invariants.find_qemus(world))


def edit_definition(world, name, old, new):
    """Replace a text in a guest's definition at n1's site; a guest that runs keeps what it has."""
    xml = world.kvmha("n1", f"guest show {name} --xml", rc=0).out.replace('"', "'")
    assert old in xml, xml
    world.nodes["n1"].files.put("/root/edited.xml", xml.replace(old, new))
    world.kvmha("n1", f"guest edit {name} /root/edited.xml --override", rc=0)
    world.settle()


def edit_description(world, node, old, new):
    files = world.nodes[node].files
    text = files.read("/root/cluster.yaml").decode()
    assert old in text
    files.put("/root/cluster.yaml", text.replace(old, new))
    world.kvmha(node, "cluster apply /root/cluster.yaml", rc=0)
    world.settle()


def set_by_hand(world, name, attribute, value, block="meta_attributes"):
    edit_cib(world, lambda root: editor.set_value(root, editor.find_element(root, name), block, attribute, value))
    world.settle()


def kill_before(world, line, *steps, node="n1"):
    with held(world, line, *steps, node=node) as command:
        command.command.end()


def open_by_hand(world, node, path, image_format="qcow2"):
    """Have a program that the cluster does not know open an image for writing."""
    return images.open_image(world.nodes[node].add_process(["qemu-nbd", path]), path, image_format)


def change_backup(world, node, repository, backup_id, change):
    """Damage a backup: ``change`` gets its files by path, and the path of a piece of vda."""
    files = world.nodes[node].files.get(f"{repository}/config").find(backup_id).files
    change(files, min(name for name in files if name.startswith("/vda/")))


def edit_stored(world, name, old, new):
    """Replace a text in a guest's definition without any check, as a node does that knows of no claim."""

    def edit(root):
        stored = guest_definitions.read(root)
        xml = stored[name].xml.replace('"', "'")
        assert old in xml
        changed = stored[name].replace(xml=xml.replace(old, new))
        guest_definitions.write(root, {**stored, name: changed})

    edit_cib(world, edit)
