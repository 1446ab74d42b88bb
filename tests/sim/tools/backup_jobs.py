"""libvirt's backup jobs in pull mode and its checkpoints; and the bitmaps, exports and snapshots of QEMU's monitor.

A job copies the records of its disks when it begins, so its scratch files never grow.
"""

from __future__ import annotations

from xml.etree import ElementTree

from tests.sim.disk import Disk
from tests.sim.programs import NotPlayed
from tests.sim.tools.images import Bitmap, ImageError
from tests.sim.tools.libvirt import VIR, Handle, call, virDomain
from tests.sim.tools.libvirt_constants import libvirtError
from tests.sim.tools.libvirt_disks import refused_by_qemu
from tests.sim.tools.nbd import Socket
from tests.sim.tools.qemu import monitor_command

ABORT_S = 0.05
"""For so long libvirt still names a job that was aborted, and its server still answers."""


class View(Disk):
    """A disk as it was at one moment."""

    can_write = False

    def __init__(self, image):
        super().__init__(image.size, image.records)
        self.image = image
        self.path = image.path
        self.data_clusters = image.data_clusters

    def give_up(self):
        """Show the disk as it is from now on, as QEMU does once it no longer keeps what is overwritten."""
        self.records = self.image.records


class BackupJob:
    """The job of a QEMU."""

    operation = "backup"

    def __init__(self, qemu, order, exports):
        self.qemu = qemu
        self.order = order
        self.socket = Socket(qemu.process)
        self.targets = tuple(disk.get("name") for disk in order.iter("disk"))
        self.socket.exports = exports
        self._views = [view for view, _bitmaps in exports.values()]
        self._paths = [order.find("server").get("socket"), *(each.get("file") for each in order.iter("scratch"))]
        qemu.node.files.put(self._paths[0], self.socket)
        for path in self._paths[1:]:
            qemu.node.files.put(path, b"")

    def abort(self):
        self.targets = ()
        for view in self._views:
            view.give_up()
        if self.qemu.process.is_alive:
            self.qemu.world.after(ABORT_S, self._end)

    def _end(self):
        if self.qemu.job is self:
            self.socket.exports = {}
            for path in self._paths:
                self.qemu.node.files.remove(path)
            self.qemu.job = None


def _find_job(qemu):
    return qemu.job if isinstance(qemu.job, BackupJob) else None


def _checkpoints(domain):
    """Return the targets of the checkpoints that libvirt knows, by name; it forgets them with a transient domain."""
    return vars(domain).setdefault("checkpoints", {})


def _no_checkpoint(message):
    return libvirtError("NO_DOMAIN_CHECKPOINT", f"Domain checkpoint not found: {message}")


def _find_whole_bitmap(qemu, target, name):
    bitmap = qemu.disks[target].image.bitmaps.get(name)
    if bitmap is None or bitmap.is_broken:
        problem = f"checkpoint inconsistent: missing or broken bitmap '{name}' for disk '{target}'"
        raise libvirtError("CHECKPOINT_INCONSISTENT", problem)
    return bitmap


@call(virDomain, step=True)
def backupBegin(domain, xml, checkpoint_xml, _flags):
    qemu = domain.wait_for_job(allowed=())
    order = ElementTree.fromstring(xml)
    exports = {}
    if checkpoint_xml or order.get("mode") != "pull":
        raise NotPlayed(f"the backup {xml}")
    for element in order.iter("disk"):
        target = element.get("name")
        since = element.get("incremental")
        scratch = element.find("scratch").get("file")
        if target not in qemu.disks:
            raise libvirtError("CONFIG_UNSUPPORTED", f"no disk named '{target}'")
        if qemu.disks[target].mirror:
            raise libvirtError("BLOCK_COPY_ACTIVE", f"disk '{target}' already in active block job")
        if since and since not in _checkpoints(domain):
            raise _no_checkpoint(f"Checkpoint '{since}' for incremental backup of disk '{target}' not found")
        bitmaps = {f"backup-{target}": Bitmap(_find_whole_bitmap(qemu, target, since).clusters)} if since else {}
        if domain.node.files.find(scratch):
            raise libvirtError("INVALID_ARG", f"store '{scratch}' for backup of '{target}' exists")
        exports[element.get("exportname")] = (View(qemu.disks[target].image), bitmaps)
    qemu.job = BackupJob(qemu, order, exports)
    return 0


@call(virDomain)
def backupGetXMLDesc(domain, _flags):
    job = domain.qemu and _find_job(domain.qemu)
    if not job:
        raise libvirtError("NO_DOMAIN_BACKUP", "no domain backup job present")
    return ElementTree.tostring(job.order, encoding="unicode")


# ------------------------------------------------------------------ checkpoints


class virDomainCheckpoint(Handle):
    """Each checkpoint has one bitmap of its own name on each of its disks."""

    def __init__(self, domain, name):
        self._domain = domain
        self.label = name
        self.connection = domain.connection

    def resolve(self):
        return self._domain.resolve(), self.label

    def getName(self):
        return self.label


def _on_handle(play):
    """Add a method to virDomain that turns the names which its call returns into checkpoints."""
    played = getattr(virDomain, play.__name__)

    def method(handle, *arguments):
        names = played(handle, *arguments)
        if isinstance(names, str):
            return virDomainCheckpoint(handle, names)
        return [virDomainCheckpoint(handle, name) for name in names]

    setattr(virDomain, play.__name__, method)


@_on_handle
@call(virDomain)
def listAllCheckpoints(domain, _flags):
    return list(_checkpoints(domain))


@_on_handle
@call(virDomain)
def checkpointLookupByName(domain, name):
    if name not in _checkpoints(domain):
        raise _no_checkpoint(f"no domain checkpoint with matching name '{name}'")
    return name


@_on_handle
@call(virDomain, step=True)
def checkpointCreateXML(domain, xml, flags):
    qemu = domain.wait_for_job()
    checkpoint = ElementTree.fromstring(xml)
    name = checkpoint.findtext("name")
    targets = [disk.get("name") for disk in checkpoint.iter("disk")]
    for target in targets:
        if target not in qemu.disks:
            raise libvirtError("CONFIG_UNSUPPORTED", f"no disk named '{target}'")
        if flags & VIR.DOMAIN_CHECKPOINT_CREATE_REDEFINE_VALIDATE:
            _find_whole_bitmap(qemu, target, name)
    if not flags & VIR.DOMAIN_CHECKPOINT_CREATE_REDEFINE:
        _add_bitmaps(domain, name, targets)
    _checkpoints(domain)[name] = targets
    return name


def _add_bitmaps(domain, name, targets):
    if name in _checkpoints(domain):
        raise libvirtError("OPERATION_FAILED", f"domain moment {name} already exists")
    for target in targets:
        disk = domain.qemu.disks[target]
        if disk.image.format != "qcow2":
            message = f"checkpoint for disk {target} unsupported for storage type {disk.image.format}"
            raise libvirtError("CONFIG_UNSUPPORTED", message)
        if disk.mirror:
            raise libvirtError("BLOCK_COPY_ACTIVE", f"disk '{target}' already in active block job")
        try:
            disk.image.add_bitmap(name, is_persistent=True)
        except ImageError as error:
            raise refused_by_qemu("transaction", error) from None
    domain.world.changed()


@call(virDomainCheckpoint, step=True)
def delete(checkpoint, flags):
    domain, name = checkpoint
    if name not in _checkpoints(domain):
        raise _no_checkpoint(f"no domain checkpoint with matching name '{name}'")
    if not flags & VIR.DOMAIN_CHECKPOINT_DELETE_METADATA_ONLY:
        disks = domain.wait_for_job().disks
        images = {target: disks[target].image for target in _checkpoints(domain)[name] if target in disks}
        for target, image in images.items():
            if name not in image.bitmaps:
                raise libvirtError("INTERNAL_ERROR", f"bitmap '{name}' not found in backing chain of '{target}'")
        for image in images.values():
            image.remove_bitmap(name)
    del _checkpoints(domain)[name]
    domain.world.changed()
    return 0


# --------------------------------------------------------------- QEMU's monitor


def _find_node(qemu, name):
    if name not in qemu.list_nodes():
        raise ImageError(f"Cannot find device='{name}' nor node-name='{name}'")
    return qemu.list_nodes()[name]


@monitor_command("block-dirty-bitmap-add")
def _add_bitmap(qemu, arguments):
    _find_node(qemu, arguments["node"]).add_bitmap(arguments["name"], is_recording=not arguments.get("disabled"))


@monitor_command("block-dirty-bitmap-remove")
def _remove_bitmap(qemu, arguments):
    _find_node(qemu, arguments["node"]).remove_bitmap(arguments["name"])


@monitor_command("block-dirty-bitmap-merge")
def _merge_bitmaps(qemu, arguments):
    image = _find_node(qemu, arguments["node"])
    for name in arguments["bitmaps"]:
        image.find_bitmap(arguments["target"]).clusters |= image.find_bitmap(name).clusters


@monitor_command("block-export-add")
def _add_export(qemu, arguments):
    image = _find_node(qemu, arguments["node-name"])
    job = _find_job(qemu)
    if job is None:
        raise ImageError("NBD server not running")
    job.socket.exports[arguments["name"]] = (image, {name: image.find_bitmap(name) for name in arguments["bitmaps"]})


@monitor_command("block-export-del")
def _remove_export(qemu, arguments):
    job = _find_job(qemu)
    if job is None or job.socket.exports.pop(arguments["id"], None) is None:
        raise ImageError(f"Export '{arguments['id']}' is not found")


def _find_root_node(qemu, name):
    """Return an image that no job stands on."""
    image = _find_node(qemu, name)
    held = getattr(qemu.job, "targets", ())
    if any(disk.image is image and (disk.mirror or target in held) for target, disk in qemu.disks.items()):
        raise ImageError("Need a root block node")
    return image


@monitor_command("transaction")
def _transaction(qemu, arguments):
    planned = []
    for action in arguments["actions"]:
        if action["type"] != "blockdev-snapshot-internal-sync":
            raise NotPlayed(f"QEMU's monitor: {action}")
        node = action["data"]["device"]
        name = action["data"]["name"]
        image = _find_root_node(qemu, node)
        if image.format != "qcow2":
            raise ImageError(
                f"Block format '{image.format}' used by device '{node}' does not support internal snapshots"
            )
        if image.find_snapshot(name):
            raise ImageError(f"Snapshot with name '{name}' already exists on device '{node}'")
        planned.append((image, name))
    for image, name in planned:
        image.create_snapshot(name)
    qemu.world.changed()


@monitor_command("blockdev-snapshot-delete-internal-sync")
def _remove_snapshot(qemu, arguments):
    node = arguments["device"]
    name = arguments["name"]
    image = _find_root_node(qemu, node)
    if not image.find_snapshot(name):
        raise ImageError(f"Snapshot with id 'null' and name '{name}' does not exist on device '{node}'")
    image.remove_snapshot(image.find_snapshot(name))
    qemu.world.changed()
