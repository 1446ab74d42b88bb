"""The binding's storage pools, as far as they show a folder's files, and the streams that carry a file."""

from __future__ import annotations

import os

from tests.sim.disk import Disk
from tests.sim.files import File, Folder
from tests.sim.tools import libvirt_xml
from tests.sim.tools.libvirt import VIR, Handle, answer, call, virConnect
from tests.sim.tools.libvirt_constants import libvirtError

CHUNK = 256 << 10


class virStoragePool(Handle):
    """A transient pool of the type dir; the daemon keeps its folder by its name."""

    def __init__(self, connection, name):
        self.connection = connection
        self.label = name
        self.files = connection.node.files
        self.folder = connection.daemon.pools[name]

    def resolve(self):
        if self.label not in self.connection.daemon.pools:
            raise libvirtError("NO_STORAGE_POOL", f"no storage pool with matching name '{self.label}'", "STORAGE")
        return self


class virStorageVol(Handle):
    def __init__(self, pool, name):
        self.connection = pool.connection
        self.files = pool.files
        self.label = os.path.join(pool.folder, name)

    def resolve(self):
        self.file = self.files.find(self.label)
        if self.file is None:
            message = f"no storage vol with matching name '{os.path.basename(self.label)}'"
            raise libvirtError("NO_STORAGE_VOL", message, "STORAGE")
        return self


class virStream(Handle):
    label = ""

    def __init__(self, connection):
        self.connection = connection
        self.file = None
        self.at = 0

    def resolve(self):
        return self


@call(virConnect)
def storagePoolCreateXML(connection, xml, flags):
    pool = libvirt_xml.parse(xml)
    pools = connection.daemon.pools
    files = connection.node.files
    name = pool.findtext("name")
    folder = os.path.normpath(pool.findtext("target/path"))
    if name in pools:
        raise libvirtError("OPERATION_FAILED", f"pool '{name}' already exists", "STORAGE")
    for other in (other for other, path in pools.items() if path == folder):
        raise libvirtError("OPERATION_FAILED", f"Storage source conflict with pool: '{other}'", "STORAGE")
    if flags & VIR.STORAGE_POOL_CREATE_WITH_BUILD:
        files.make_folders(folder)
    if not isinstance(files.find(folder), Folder):
        raise libvirtError("SYSTEM_ERROR", f"cannot open directory '{folder}': No such file or directory", "NONE")
    pools[name] = folder
    return virStoragePool(connection, name)


@call(virConnect)
def storagePoolLookupByName(connection, name):
    if name not in connection.daemon.pools:
        raise libvirtError("NO_STORAGE_POOL", f"no storage pool with matching name '{name}'", "STORAGE")
    return virStoragePool(connection, name)


answer(
    virConnect,
    listAllStoragePools=lambda connection, _flags: [
        virStoragePool(connection, name) for name in connection.daemon.pools
    ],
    newStream=lambda connection, _flags: virStream(connection),
)
answer(
    virStoragePool,
    XMLDesc=lambda pool, _flags: f"<pool type='dir'><target><path>{pool.folder}</path></target></pool>",
    refresh=lambda _pool, _flags: 0,
    destroy=lambda pool: pool.connection.daemon.pools.pop(pool.label) and 0,
    listVolumes=lambda pool: pool.files.names(pool.folder),
    storageVolLookupByName=lambda pool, name: virStorageVol(pool, name).resolve(),
)
answer(virStorageVol, info=lambda volume: [0, volume.file.size, volume.file.size])
answer(virStream, finish=lambda _stream: 0)


@call(virStoragePool)
def info(pool):
    volume = pool.files.get(pool.folder).volume
    return [2, volume.size, volume.size - volume.free, volume.free]


@call(virStoragePool)
def createXML(pool, xml, _flags):
    description = libvirt_xml.parse(xml)
    volume = virStorageVol(pool, description.findtext("name"))
    size = int(description.findtext("capacity"))
    pool.connection.step(f"create {volume.label}")
    pool.connection.reach()
    if pool.files.find(volume.label):
        raise libvirtError(
            "STORAGE_VOL_EXIST", f"storage volume '{description.findtext('name')}' exists already", "STORAGE"
        )
    file = pool.files.put(volume.label, File(bytes(size) if size < CHUNK else Disk(size)))
    file.mode = int(description.findtext("target/permissions/mode"), 8)
    file.uid, file.gid = (int(description.findtext(f"target/permissions/{tag}")) for tag in ("owner", "group"))
    return volume


@call(virStorageVol, step=True)
def delete(volume, _flags):
    volume.files.remove(volume.label)
    return 0


def _connect(volume, stream, offset):
    stream.file = volume.file
    stream.at = offset
    stream.label = volume.label
    return 0


answer(
    virStorageVol,
    upload=lambda volume, stream, offset, _length, _flags: _connect(volume, stream, offset),
    download=lambda volume, stream, offset, _length, _flags: _connect(volume, stream, offset),
)


@call(virStream, step=True)
def sendAll(stream, read, opaque):
    for data in iter(lambda: read(stream, CHUNK, opaque), b""):
        # What only measures a path is not kept.
        if not stream.label.startswith("/dev/shm/"):
            stream.file.write(stream.at, data)
        stream.at += len(data)
    stream.connection.world.changed()


@call(virStream)
def recvAll(stream, take, opaque):
    for offset in range(stream.at, stream.file.size, CHUNK):
        take(stream, stream.file.read(offset, CHUNK), opaque)


@call(virStream, step=True)
def sparseSendAll(stream, read, find_section, skip, opaque):
    while (section := find_section(stream, opaque))[1]:
        is_data, length = section
        if is_data:
            data = read(stream, min(length, CHUNK), opaque)
            stream.file.write(stream.at, data)
        else:
            skip(stream, length, opaque)
        stream.at += len(data) if is_data else length
    stream.connection.world.changed()


@call(virStream)
def sparseRecvAll(stream, take, _skip, opaque):
    """Give holes as data, as a file system does that has none."""
    recvAll(stream, take, opaque)
