"""The clusters that tests begin with. Each is built once by the real commands, and then copied."""

from __future__ import annotations

import functools

from kvmha.cluster.description import cluster_yaml, node_files, render
from kvmha.policy.fencing.survivor import TIMER as SURVIVOR_TIMER
from tests.sim import invariants, silence, stories
from tests.sim.files import Folder
from tests.sim.tools import images, timers
from tests.sim.tools.cib import FOLDER as CIB_FOLDER
from tests.sim.world import World

SHARED = "/srv/shared"

AFTER_BOOT_S = 660.0
"""By then kvmha-start-files.timer has fired."""

NODE = """\
  - name: {name}
    addresses: [{0}]
    memory: 32768
    fencing: {{agent: fence_ipmilan, options: {{ip: {1}, username: kvmha, password: kvmha, lanplus: 1}}}}
"""

SHARED_STORAGE = f"""\
pools:
  - {{name: one, folder: {SHARED}/one}}
  - {{name: two, folder: {SHARED}/two}}
backup: {{repository: {SHARED}/repository, password_file: /etc/kvmha/backup.key}}
"""

DOMAIN = """\
<domain type='kvm'><name>{name}</name><uuid>{uuid}</uuid><memory unit='MiB'>1024</memory><vcpu>2</vcpu>
<os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type></os><features><acpi/></features>
<devices>{disks}PORTS</devices></domain>
""".replace(
    "PORTS", "<controller type='pci' model='pcie-root'/>" + "<controller type='pci' model='pcie-root-port'/>" * 6
)

DISK = """<disk type='file' device='disk'><driver name='qemu' type='{image_format}' cache='none'/>\
<source file='{path}'/><target dev='{target}' bus='virtio'/></disk>"""


def stored(build):
    """Have a function that builds a world at rest run once for equal arguments; each call returns a copy."""

    @functools.cache
    def store(*arguments):
        world = build(*arguments)
        stories.begun.pop(world, None)
        world.wait_for_background()
        return world.store()

    return functools.wraps(build)(lambda *arguments: stories.begin(World.load(store(*arguments))))


def age(world):
    """Let the timers do what is due after a boot and for new guests, so that not each story begins with that."""
    world.skip_time(AFTER_BOOT_S)
    silence.check(world)
    world.settle()


def add_hosts(world, names, network=0):
    """Add hosts that are off, and return their part of cluster.yaml."""
    text = "nodes:\n"
    for name in names:
        number = 10 + len(world.nodes) + 1
        addresses = (f"10.77.{network}.{number}", f"10.77.9.{number}")
        world.add_node(name, addresses)
        text += NODE.format(*addresses, name=name)
    return text


def share_folder(world, names, path=SHARED):
    """Mount one new file system of an NFS server on these nodes."""
    folder = Folder(world.new_volume())
    for name in names:
        world.nodes[name].mount(path, folder, "nfs4", f"nfs:{path}", "rw,vers=4.2,hard,proto=tcp,timeo=600")
    for name in ("one", "two"):
        world.nodes[names[0]].files.make_folders(f"{path}/{name}")


def put_host_files(world, text):
    """Give the hosts of a cluster.yaml what node.sh would, as that takes long. Nothing reads or loads the files."""
    description = cluster_yaml.parse(text, "cluster.yaml")
    rendered = render.render(description, "cib")
    for node in (world.nodes[each.name] for each in description.nodes):
        node.files.put("/etc/hosts", "127.0.0.1 localhost\n" + rendered["hosts"])
        for file in node_files.list_node_files(description):
            is_meant = file.node in (None, node.name) and not file.condition.startswith(("[ -d", "[ -e"))
            if is_meant and not node.files.find(file.path):
                node.files.put(file.path, rendered[file.source], file.mode)


def start_cluster(world, text):
    """Give the hosts of a cluster.yaml its files, switch them on, apply it, and prove its fencing."""
    if "\nnotify:" not in text:
        # Without this, or a test of its alerts, status never says well.
        text = text.replace("\nnodes:", "\nnotify: none\nnodes:", 1)
    description = cluster_yaml.parse(text, "cluster.yaml")
    files = render.render(description, "cib")
    nodes = [world.nodes[node.name] for node in description.nodes]
    put_host_files(world, text)
    for node in nodes:
        node.files.put("/root/cluster.yaml", text)
        node.files.put("/etc/corosync/corosync.conf", files["corosync.conf"])
        node.files.put("/etc/corosync/authkey", description.cluster * 32, 0o400)
        node.files.put("/etc/kvmha/backup.key", "secret\n", 0o600)
        node.files.put(f"{CIB_FOLDER}/cib.xml", files["cib.xml"].encode())
        node.power_on()
    world.settle()
    world.kvmha(nodes[0].name, "cluster apply /root/cluster.yaml", rc=0)
    for node in nodes if len(nodes) == 2 else ():
        assert world.run(node.name, "systemctl", "enable", "--now", SURVIVOR_TIMER).rc == 0
    # Without this proof status never says well.
    for index, node in enumerate(nodes):
        assert world.run(nodes[index - 1].name, "stonith_admin", "--reboot", node.name, "--timeout", "60").rc == 0
        world.settle()
    world.kvmha(nodes[0].name, "fence prove", rc=0)


def add_guest(world, node, name, *formats, fields="", devices=""):
    """Add a guest with a disk of 16 MiB on the shared storage for each format; ``devices`` are more, as XML."""
    host = world.nodes[node]
    disks = devices
    for letter, image_format in zip("abc", formats):
        path = f"{SHARED}/{name}-vd{letter}.{image_format}"
        images.create(host, path, image_format, 16 << 20)
        disks += DISK.format(image_format=image_format, path=path, target=f"vd{letter}")
    uuid = f"{name.encode().hex():0<8.8}-0000-4000-8000-000000000001"
    host.files.put(f"/root/{name}.xml", DOMAIN.format(name=name, uuid=uuid, disks=disks))
    world.kvmha(node, f"guest add /root/{name}.xml {fields}", rc=0)
    world.settle()


@stored
def empty_nodes(count=3):
    """Return a cluster n1, n2, ... on NFS, with the pools one and two, and no guest."""
    world = World()
    names = [f"n{number + 1}" for number in range(count)]
    nodes = add_hosts(world, names)
    share_folder(world, names)
    timers.leave_out(world, "kvmha-backup.timer")
    start_cluster(world, f"cluster: demo\n{nodes}{SHARED_STORAGE}")
    world.settle()
    return world


@stored
def three_nodes():
    """Return such a cluster with web1, which has two disks, on n1, and db1 on n2. All invariants are watched."""
    world = empty_nodes()
    invariants.watch(world)
    add_guest(world, "n1", "web1", "qcow2", "raw", fields="prefers=n1")
    add_guest(world, "n1", "db1", "qcow2", fields="prefers=n2")
    age(world)
    invariants.write_records(world, 8)
    return world
