"""The binding's calls that plug, unplug, grow and copy the disks of a running guest, and plug memory and processors."""

from __future__ import annotations

from xml.etree.ElementTree import Element, SubElement

from tests.sim.programs import NotPlayed
from tests.sim.tools import images, libvirt_addresses, libvirt_devices, libvirt_xml
from tests.sim.tools.libvirt import VIR, call, virDomain
from tests.sim.tools.libvirt_constants import libvirtError, refused_by_qemu
from tests.sim.tools.libvirt_xml import find_path, find_target
from tests.sim.tools.qemu import Habits

MIB = 1 << 20

# The parts of a copy, the least time for each, and the time that a guest takes to release a disk.
PARTS = 2
PART_S = 0.4
UNPLUG_S = 0.1

# virDomainBlockJobType.
COPY = 2
BACKUP = 5


class Mirror:
    """The copy of a disk. QEMU passes the guest's writes on to it, but not its flushes (bdrv_mirror_top_flush)."""

    def __init__(self, qemu, disk, element, bytes_s):
        self.qemu = qemu
        self.disk = disk
        self.element = element
        self.done = 0
        self._unflushed = []
        self.image, self.index = qemu.open_image(element, element.get("format"))
        disk.element.append(element)
        disk.mirror = self
        self.set_speed(bytes_s)
        qemu.observer.qemu_changed(qemu)

    @property
    def is_ready(self):
        return self.done == self.disk.image.size

    def set_speed(self, bytes_s):
        self.bytes_s = bytes_s
        seconds = max(self.disk.image.size / PARTS / bytes_s if bytes_s else 0, PART_S)
        self._due = self.qemu.world.clock + seconds
        self.qemu.world.after(seconds, self._copy_part, self._due)

    def _copy_part(self, due):
        if due != self._due or self.disk.mirror is not self or not self.qemu.process.is_alive or self.is_ready:
            return
        if self.disk.is_waiting:
            self.set_speed(self.bytes_s)
            return
        size = self.disk.image.size
        end = min(self.done + -(-size // PARTS // images.CLUSTER) * images.CLUSTER + images.CLUSTER, size)
        try:
            self.image.copy_from(self.disk.image.records, self.done, end)
        except images.ImageError:
            self.cancel()
            return
        self.done = end
        if self.is_ready:
            self.element.set("ready", "yes")
            self.qemu.observer.qemu_changed(self.qemu)
        else:
            self.set_speed(self.bytes_s)

    def write(self, offset, data):
        self._unflushed.append((offset, data))

    def flush(self):
        writes = self._unflushed
        self._unflushed = []
        try:
            for offset, data in writes:
                self.image.write(offset, data)
        except images.ImageError:
            self.cancel()

    def _end(self, image):
        image.close()
        self.disk.element.remove(self.element)
        self.disk.mirror = None
        self.qemu.observer.qemu_changed(self.qemu)

    def cancel(self):
        self._end(self.image)

    def pivot(self):
        self.flush()
        disk = self.disk
        old = self.disk.image
        if disk.mirror is self:
            disk.image = self.image
            disk.index = self.index
            disk.element.set("type", self.element.get("type"))
            disk.element.find("driver").set("type", self.image.format)
            replaced = {tag: self.element.find(tag) for tag in ("source", "backingStore")}
            disk.element[:] = [replaced.get(child.tag, child) for child in disk.element]
            self._end(old)


def _find_disk(qemu, target):
    if target not in qemu.disks:
        raise libvirtError("INVALID_ARG", f"disk '{target}' not found in domain")
    return qemu.disks[target]


def _is_backed_up(qemu, target):
    return target in getattr(qemu.job, "targets", ())


def _find_mirror(qemu, target):
    mirror = _find_disk(qemu, target).mirror
    if mirror is None:
        raise libvirtError("INVALID_ARG", f"disk {target} does not have an active block job")
    return mirror


@call(virDomain)
def blockInfo(domain, target):
    disk = domain.running().disks.get(target)
    if disk is None:
        raise libvirtError("INVALID_ARG", f"invalid path {target} not assigned to domain")
    return [disk.image.size, disk.image.allocation, disk.image.entry.size]


@call(virDomain, step=True)
def blockResize(domain, target, size, flags):
    assert flags == VIR.DOMAIN_BLOCK_RESIZE_BYTES
    qemu = domain.wait_for_job()
    disk = _find_disk(qemu, target)
    if disk.mirror or _is_backed_up(qemu, target):
        raise refused_by_qemu("block_resize", "Device '(null)' is in use")
    try:
        disk.image.resize(size)
    except images.ImageError as error:
        raise refused_by_qemu("block_resize", error) from None
    domain.world.changed()
    return 0


@call(virDomain, step=True)
def blockCopy(domain, target, xml, parameters, flags):
    assert flags & VIR.DOMAIN_BLOCK_COPY_REUSE_EXT
    qemu = domain.wait_for_job()
    new = libvirt_xml.complete_disk(libvirt_xml.parse(xml))
    disk = _find_disk(qemu, target)
    path = find_path(new)
    image_format = new.find("driver").get("type")
    if disk.mirror:
        raise libvirtError("BLOCK_COPY_ACTIVE", f"disk '{target}' already in active block job")
    if _is_backed_up(qemu, target):
        raise libvirtError("OPERATION_UNSUPPORTED", f"disk '{target}' already in active block job")
    if not domain.node.files.find(path):
        message = f"missing destination file for disk {target}: {path}: No such file or directory"
        raise libvirtError("SYSTEM_ERROR", message)
    element = Element("mirror", type=new.get("type"), format=image_format, job="copy")
    SubElement(element, "format", type=image_format)
    element.append(new.find("source"))
    try:
        mirror = Mirror(qemu, disk, element, parameters.get("bandwidth", 0))
    except images.ImageError as error:
        raise refused_by_qemu("blockdev-add", error) from None
    if mirror.image.size != disk.image.size:
        # QEMU begins the job, which fails at once.
        mirror.cancel()
    return 0


@call(virDomain)
def blockJobInfo(domain, target, _flags):
    qemu = domain.running()
    is_empty_drive = qemu.definition.find(f"devices/disk/target[@dev='{target}']") is not None
    disk = qemu.disks.get(target) if is_empty_drive else _find_disk(qemu, target)
    if _is_backed_up(qemu, target):
        return {"type": BACKUP, "bandwidth": 0, "cur": 0, "end": disk.image.size}
    if disk is None or disk.mirror is None:
        return {}
    return {"type": COPY, "bandwidth": disk.mirror.bytes_s // MIB, "cur": disk.mirror.done, "end": disk.image.size}


@call(virDomain, step=True)
def blockJobSetSpeed(domain, target, mib_s, _flags):
    qemu = domain.wait_for_job()
    if not _is_backed_up(qemu, target):
        _find_mirror(qemu, target).set_speed(mib_s * MIB)
    return 0


@call(virDomain, step=True)
def blockJobAbort(domain, target, flags):
    qemu = domain.wait_for_job()
    mirror = _find_mirror(qemu, target)
    if not flags & VIR.DOMAIN_BLOCK_JOB_ABORT_PIVOT:
        mirror.cancel()
    elif mirror.is_ready:
        mirror.pivot()
    else:
        job = f"copy-{target}-libvirt-{mirror.disk.index}-format"
        raise libvirtError("BLOCK_COPY_ACTIVE", f"block job '{job}' not ready for pivot yet")
    return 0


@call(virDomain, step=True)
def attachDeviceFlags(domain, xml, flags):
    assert flags == VIR.DOMAIN_AFFECT_LIVE
    qemu = domain.wait_for_job()
    device = libvirt_xml.parse(xml)
    plugs = {"disk": _plug_disk, "memory": _plug_memory, "interface": libvirt_devices.plug_interface}
    if device.tag not in plugs:
        raise NotPlayed(f"plugging in {xml}")
    plugs[device.tag](domain, device)
    qemu.definition.find("devices").append(device)
    domain.write_status()
    return 0


def _plug_disk(domain, disk):
    libvirt_xml.complete_disk(disk)
    libvirt_xml.refuse_same_targets([*domain.definition.findall("devices/disk"), disk])
    domain.daemon.check_disk(disk)
    if libvirt_addresses.is_played(domain.definition) and disk.find("target").get("bus") == "virtio":
        libvirt_addresses.plug(domain.definition, disk)
    try:
        domain.qemu.add_disk(disk)
    except images.ImageError as error:
        raise refused_by_qemu("blockdev-add", error) from None


def _plug_memory(domain, module):
    definition = domain.definition
    size = module.find("target/size")
    slot = module.find("address").get("slot")
    size.text = str(libvirt_xml.read_kib(size))
    size.attrib["unit"] = "KiB"
    if int(definition.findtext("memory")) + int(size.text) > int(definition.findtext("maxMemory", "0")):
        message = f"Attaching memory device with size '{size.text}' would exceed domain's maxMemory config"
        raise libvirtError("CONFIG_UNSUPPORTED", message, "DOMAIN")
    if definition.find(f"devices/memory/address[@slot='{slot}']") is not None:
        raise libvirtError("CONFIG_UNSUPPORTED", f"memory device slot '{slot}' is already being used")
    for tag in ("memory", "currentMemory"):
        definition.find(tag).text = str(int(definition.findtext(tag)) + int(size.text))


@call(virDomain, step=True)
def setVcpusFlags(domain, count, _flags):
    cpus = domain.wait_for_job().definition.find("vcpu")
    if count > int(cpus.text):
        message = f"requested vcpus is greater than max allowable vcpus for the live domain: {count} > {cpus.text}"
        raise libvirtError("INVALID_ARG", message)
    cpus.set("current", str(count))
    if count == int(cpus.text):
        del cpus.attrib["current"]
    domain.write_status()
    return 0


@call(virDomain, step=True)
def detachDeviceAlias(domain, alias, _flags):
    qemu = domain.wait_for_job()
    if (interface := qemu.definition.find(f"devices/interface/alias[@name='{alias}']/..")) is not None:
        domain.world.after(UNPLUG_S, libvirt_devices.release_interface, qemu, interface)
        return 0
    disk = qemu.definition.find(f"devices/disk/alias[@name='{alias}']/..")
    if disk is None:
        raise libvirtError("INTERNAL_ERROR", f"no device found with alias {alias}", "DOMAIN")
    target = find_target(disk)
    if qemu.disks[target].mirror or _is_backed_up(qemu, target):
        kind = "BLOCK_COPY_ACTIVE" if qemu.disks[target].mirror else "OPERATION_UNSUPPORTED"
        raise libvirtError(kind, f"disk '{target}' already in active block job")
    domain.world.after(UNPLUG_S, _release, qemu, qemu.disks[target], target)
    return 0


def _release(qemu, disk, target):
    keeps = qemu.name in qemu.world.part(Habits).keep_disks
    if qemu.is_executing and qemu.is_live and not keeps and qemu.disks.get(target) is disk:
        qemu.remove_disk(target)
