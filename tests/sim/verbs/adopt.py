"""kvmha adopt, of a guest of the shell agent."""

from __future__ import annotations

from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.inherited import inherited
from tests.sim.tools import images, shell_agent
from tests.sim.tools.cib import format_element
from tests.sim.violation import Violation

GUEST = "old1"
CONFIG = f"{clusters.SHARED}/old1.xml"
DISK = f"{clusters.SHARED}/old1.qcow2"

RESOURCE = """<primitive id="old1" class="ocf" provider="heartbeat" type="VirtualDomain">
<instance_attributes id="old1-parameters">{}</instance_attributes>
<operations><op id="old1-monitor" name="monitor" interval="10s" timeout="30s"/></operations></primitive>"""

PLACE = '<rsc_location id="old1-place" rsc="old1" node="n2" score="10"/>'


def find_resource(world):
    (partition,) = invariants.find_partitions(world)
    return partition.cib.root.find(f"configuration/resources/primitive[@id='{GUEST}']")


def has_agent(provider):
    """Return whether the guest has the agent of this provider, and is not in maintenance."""

    def is_done(world):
        resource = find_resource(world)
        return resource.get("provider") == provider and resource.find(".//nvpair[@name='maintenance']") is None

    return is_done


def check_runs(world):
    """The invariants know only of the guests whose definitions the cluster keeps."""
    if GUEST not in invariants.find_places(world):
        raise Violation("guests that should run do", f"{GUEST} does not run")


@clusters.stored
def with_shell_agent():
    """old1 runs on n2, by the shell agent."""
    world = clusters.empty_nodes()
    invariants.watch(world)
    images.create(world.nodes["n1"], DISK, "qcow2", 16 << 20)
    disk = clusters.DISK.format(image_format="qcow2", path=DISK, target="vda")
    xml = clusters.DOMAIN.format(name=GUEST, uuid="00000000-0000-4000-8000-0000000000aa", disks=disk)
    world.nodes["n1"].files.put(CONFIG, xml.replace("<name>", "\n<name>").replace("</name>", "</name>\n"))
    values = {"config": CONFIG, "hypervisor": "qemu:///system", **shell_agent.SETTINGS}
    pairs = "".join(f'<nvpair id="old1-{name}" name="{name}" value="{value}"/>' for name, value in values.items())
    both = f"<configuration><resources>{RESOURCE.format(pairs)}</resources><constraints>{PLACE}</constraints>"
    done = world.run("n1", "cibadmin", "--modify", "--allow-create", "--xml-text", f"{both}</configuration>")
    assert done.rc == 0, done.err
    world.settle()
    assert invariants.find_places(world) == {GUEST: "n2"}, world.story()
    invariants.write_records(world, 8)
    return world


@clusters.stored
def adopted():
    world = with_shell_agent()
    world.kvmha("n1", "adopt old1", rc=0)
    world.settle()
    return world


def check_original(world):
    """Check that the guest runs, and is configured as before its adoption."""
    check_runs(world)
    now, before = (format_element(find_resource(each)) for each in (world, with_shell_agent()))
    if now != before:
        raise Violation("the way back ends where it began", now)


FORTH = Case("adopt old1", has_agent("kvmha"), with_shell_agent, then=check_runs, points=10)

# The manual allows any node after an interruption, and n3 has no record of the original.
BACK = Case(
    "adopt old1 --back", has_agent("heartbeat"), adopted, then=check_original, points=6,
    again=lambda world, _done: world.kvmha("n3", "adopt old1 --back"),
)  # fmt: skip

INHERITED = Case("adopt old1", has_agent("kvmha"), inherited, name="built with pcs", then=check_runs, points=10)

CASES = [FORTH, BACK, INHERITED]
