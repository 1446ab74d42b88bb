"""A cluster that others have built with pcs and the shell agents. kvmha is installed, and has set nothing up."""

from __future__ import annotations

from tests.sim import clusters, invariants
from tests.sim.tools import images, shell_agent, timers
from tests.sim.tools.cib import FOLDER as CIB_FOLDER
from tests.sim.world import World

NODES = ("n1", "n2", "n3")

PLACES = {"old1": "n1", "old2": "n2"}

COROSYNC = """\
totem {{
    version: 2
    cluster_name: old
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
}}
nodelist {{
{nodes}}}
quorum {{
    provider: corosync_votequorum
}}
"""

MEMBER = "    node {{\n        ring0_addr: {address}\n        name: {name}\n        nodeid: {number}\n    }}\n"

CIB = """<cib validate-with="pacemaker-3.9" crm_feature_set="3.16.1" admin_epoch="0" epoch="20" num_updates="0">
<configuration><crm_config>{options}</crm_config><nodes>{nodes}</nodes><resources>{resources}</resources>
<constraints>{constraints}</constraints></configuration><status/></cib>"""

GUEST_OPERATIONS = {
    "migrate_from": ("0s", "60s"),
    "migrate_to": ("0s", "120s"),
    "monitor": ("10s", "30s"),
    "start": ("0s", "90s"),
    "stop": ("0s", "90s"),
}
"""The intervals and timeouts that pcs takes from the agent's metadata."""


def _format_block(tag, name, values):
    pairs = (f'<nvpair id="{name}-{key}" name="{key}" value="{value}"/>' for key, value in values.items())
    return f'<{tag} id="{name}">{"".join(pairs)}</{tag}>'


def _format_resource(name, agent, values, operations):
    block = _format_block("instance_attributes", f"{name}-instance_attributes", values)
    listed = "".join(
        f'<op id="{name}-{task}-interval-{interval}" name="{task}" interval="{interval}" timeout="{timeout}"/>'
        for task, (interval, timeout) in operations.items()
    )
    return f'<primitive id="{name}" {agent}>{block}<operations>{listed}</operations></primitive>'


def _format_node(number, name):
    memory = _format_block("utilization", f"nodes-{number}-utilization", {"hv_memory": 32768})
    return f'<node id="{number}" uname="{name}">{memory}</node>'


def _format_device(node):
    values = {"ip": node.addresses[1], "username": "kvmha", "password": "kvmha", "lanplus": 1}
    values["pcmk_host_list"] = node.name
    agent = 'class="stonith" type="fence_ipmilan"'
    return _format_resource(f"ipmi-{node.name}", agent, values, {"monitor": ("60s", "20s")})


def _make_guest(node, name):
    """Put a guest's files on the share, and return its resource."""
    path = f"{clusters.SHARED}/{name}"
    images.create(node, f"{path}.qcow2", "qcow2", 16 << 20)
    disk = clusters.DISK.format(image_format="qcow2", path=f"{path}.qcow2", target="vda")
    xml = clusters.DOMAIN.format(name=name, uuid=f"{name.encode().hex()}-0000-4000-8000-000000000001", disks=disk)
    node.files.put(f"{path}.xml", xml.replace("<name>", "\n<name>").replace("</name>", "</name>\n"))
    values = {"config": f"{path}.xml", "hypervisor": "qemu:///system", **shell_agent.SETTINGS}
    return _format_resource(name, 'class="ocf" provider="heartbeat" type="VirtualDomain"', values, GUEST_OPERATIONS)


@clusters.stored
def inherited():
    """Return three nodes on NFS with the defaults of pcs: old1 runs on n1, and old2 on n2."""
    world = World()
    clusters.add_hosts(world, NODES)
    clusters.share_folder(world, NODES)
    timers.leave_out(world, "kvmha-backup.timer")
    nodes = dict(enumerate(world.nodes.values(), 1))
    members = (MEMBER.format(address=node.addresses[0], name=node.name, number=key) for key, node in nodes.items())
    conf = COROSYNC.format(nodes="".join(members))
    text = CIB.format(
        options=_format_block("cluster_property_set", "cib-bootstrap-options", {"cluster-name": "old"}),
        nodes="".join(_format_node(key, node.name) for key, node in nodes.items()),
        resources="".join((*map(_format_device, nodes.values()), *(_make_guest(nodes[1], name) for name in PLACES))),
        constraints="".join(
            f'<rsc_location id="location-{name}-{node}-50" rsc="{name}" node="{node}" score="50"/>'
            for name, node in PLACES.items()
        ),
    )
    for node in nodes.values():
        node.files.put("/etc/corosync/corosync.conf", conf)
        node.files.put("/etc/corosync/authkey", "old" * 32, 0o400)
        node.files.put(f"{CIB_FOLDER}/cib.xml", text.encode())
        node.power_on()
    world.settle()
    assert invariants.find_places(world) == PLACES, world.story()
    invariants.watch(world)
    clusters.age(world)
    invariants.write_records(world, 8)
    return world
