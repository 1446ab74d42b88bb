"""The guests of a home, which are stopped and are backed up by kvmha's command, and the machine that pulls them."""

from __future__ import annotations

import contextlib
import os
import shlex
import time
import uuid as uuids

from lxml import etree

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.backup_store.catalog import Catalog
from kvmha.cluster.description import stored_description
from kvmha.cluster.state import site_state
from kvmha.features.site import pull, this_site
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.store.files import SITE_YAML
from tests import private_libvirt
from tests.backup_workplace import Workplace
from tests.backups.guest import DISK, RESOURCE
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import DESCRIPTION, Pacemaker

MIB = 1 << 20
DAY = 86_400

SITE = """\
name: lyon
backup: {{repository: {folder}/copy, password_file: {folder}/password, {backup}}}
site: {{of: {of}, repository: '{repository}', password_file: {folder}/password, folder: {folder}/replicas, {site}}}
"""


class Sites:
    """A guest's disk is the raw file GUEST-TARGET.img in the node's folder."""

    def __init__(self, node):
        self.node = node
        self.sh = node.sh
        self.folder = node.folder
        self.guests = {}
        self.journal = []
        self.alerts = []
        self.ahead_s = 0.0
        self._mounts = []
        self.sh(
            "find . -mindepth 1 -delete; rm -rf /var/lib/kvmha/site /var/lib/kvmha/open-alerts /var/cache/kvmha/restic"
        )
        self.workplace = Workplace(self.folder)
        self.at_home = self.workplace.restic
        self.own = self.workplace.make_repository("copy")
        pull._last_pulled.clear()
        self.new_cluster("repository", "every: 15m")
        self.set_up()

    def end(self):
        self.sh("for name in $(virsh -q list --name); do virsh -q destroy $name; done")
        self.sh("for name in $(virsh -q list --all --name); do virsh -q undefine --nvram $name; done")
        for path in self._mounts:
            self.sh(f"umount {path}")
        self.node.remove(SITE_YAML.path)

    def wall_clock(self):
        return time.time() + self.ahead_s

    def kvmha(self, line, code=0):
        """Run a command, and return what it has printed."""
        done = self.node.kvmha(shlex.split(line))
        assert done.rc == code, done.out + done.err
        return done.out if "--json" in line else done.err + done.out

    # ------------------------------------------------------------------ the home

    def new_cluster(self, repository, settings):
        """Have a cluster without guests, which backs up to that folder with these fields of its section backup."""
        self.node.pacemaker = Pacemaker()
        self.guests = {}
        text = DESCRIPTION.replace("/repository", f"/{repository}").replace("/password}", f"/password, {settings}}}")
        stored_description.write(self.node.pacemaker.root, text)
        self.node.write("/etc/corosync/authkey", os.urandom(16))

    def snapshot(self, host):
        guests = tuple(Resource(name=name, kind=GUEST, agent="", target_role="Stopped") for name in self.guests)
        known = cluster_records.read(host)
        return ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),), resources=guests, backups=known)

    def define(self, name="web1", *, uuid="", devices="", **sizes):
        """Give the home a guest with disks of these sizes in MiB, or change it. A new disk has data in its first 6."""
        if name not in self.guests:
            resource = RESOURCE.replace("web1", name).replace("id='i'", f"id='{name}-i'")
            resources = self.node.pacemaker.root.find("configuration/resources")
            resources.append(etree.fromstring(resource.replace("id='p'", f"id='{name}-p'")))
        uuid = uuid or self.guests.get(name, (str(uuids.uuid4()),))[0]
        sizes = sizes or {"vda": 32}
        self.guests[name] = (uuid, tuple(sizes))
        for target, mib in sizes.items():
            path = self.disk(name, target)
            if not path.exists():
                path.write_bytes(os.urandom(MIB) * 6)
            os.truncate(path, int(mib * MIB))
            devices += DISK.format(kind="file", format="raw", source=f"file='{path}'", target=target)
        (self.folder / f"{name}.xml").write_text(private_libvirt.DOMAIN.format(name=name, uuid=uuid, disks=devices))

    def remove(self, name):
        resource = self.node.pacemaker.root.find(f"configuration/resources/primitive[@id='{name}']")
        resource.getparent().remove(resource)
        return self.guests.pop(name)

    def disk(self, name="web1", target="vda"):
        return self.folder / f"{name}-{target}.img"

    def write(self, at_mib, mib=1, name="web1", target="vda", data=None):
        with self.disk(name, target).open("r+b") as file:
            file.seek(int(at_mib * MIB))
            file.write(os.urandom(int(mib * MIB)) if data is None else data)

    def back_up(self, name="web1", options=""):
        """Return the new backup. The disks as they are now stay in the files that ``differs`` reads."""
        self.kvmha(f"backup run {name} {options}")
        self.keep(name)
        return Catalog(self.node, self.at_home, name).backups[-1]

    def keep(self, name="web1", suffix="saved"):
        for target in self.guests[name][1]:
            self.sh(f"cp --sparse=always {name}-{target}.img {name}-{target}.{suffix}")

    # --------------------------------------------------------------- the standby

    def set_up(self, *, site="", backup="", of="demo", repository=f"{FOLDER}/repository"):
        """Write site.yaml, with more fields of its sections."""
        self.node.write(
            SITE_YAML.path, SITE.format(folder=FOLDER, of=of, repository=repository, site=site, backup=backup)
        )

    @property
    def standby(self):
        return this_site.open_standby(self.node, self.journal.append)

    @property
    def state(self):
        return site_state.read_machine_state(self.node)

    def replica(self, name="web1"):
        return self.state.replicas[name]

    def copies(self, name=""):
        return Catalog(self.node, self.own, name).backups

    def pull(self, words="", code=0):
        return self.kvmha(f"site pull {words}", code)

    def differs(self, name="web1", suffix="saved"):
        """Return how a replica differs from its guest's disks at their last backup; nothing if it is the same."""
        replica = self.replica(name)
        text = ""
        for target, disk in replica.disks.items():
            saved = self.folder / f"{name}-{target}.{suffix}"
            if f'"virtual-size": {saved.stat().st_size},' not in self.sh(f"qemu-img info --output=json {disk.name}"):
                text += f"{target} has another size. "
            text += self.sh(f"said=$(qemu-img compare -f qcow2 -F raw {disk.name} {saved} 2>&1) || echo $said")
        return text + ("" if replica.disks else "no disks") + ("half written" if replica.next_backup else "")

    def check(self, name="web1"):
        """Back up and pull; see that the replica has the guest's disks, and that there are no others."""
        self.back_up(name)
        said = self.pull()
        found = (self.differs(name), tuple(sorted(self.replica(name).disks)), self.find_leftovers())
        assert found == ("", self.guests[name][1], []), found
        return said

    def find_leftovers(self):
        named = {disk.name for replica in self.state.replicas.values() for disk in replica.disks.values()}
        return [path.name for path in self.folder.glob("replicas/*.qcow2") if str(path) not in named]

    def mount(self, name, mib):
        """Make a folder a file system of its own, in the file NAME.ext4, with what the folder had."""
        self.sh(f"mkdir -p {name}; mkfs.ext4 -q -m 0 -d {name} {name}.ext4 {mib}M; mount -o loop {name}.ext4 {name}")
        self._mounts.append(name)

    def cut_power(self, name):
        """Have such a file system lose all that was not flushed."""
        self.sh(f"""cp {name}.ext4 cut.ext4; until umount {name}; do sleep 0.1; done
            mv cut.ext4 {name}.ext4; mount -o loop {name}.ext4 {name}""")

    @contextlib.contextmanager
    def without(self, name):
        """Have a folder away, as if it were not mounted."""
        self.sh(f"mv {name} {name}.away")
        try:
            yield
        finally:
            self.sh(f"mv {name}.away {name}")
