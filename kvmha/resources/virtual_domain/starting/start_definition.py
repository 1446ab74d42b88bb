"""What a start adds to a guest's definition, for this run only: the images below an overlay, lasting owners, a pause
at a disk's errors, I/O by threads on DRBD, and the generation id that a restore has renewed.

AppArmor's helper may read images only in some folders or with some endings, and allows QEMU no more than it has found;
so the chain is written out. So is its end where a server refuses an image to root: the helper would try as another
user, which AppArmor denies.

And libvirt gives a disk back to root when a guest has ended, as if no other node could run it by then: after a stop
without libvirt, or a start that a lock has refused. A file server then refuses the guest's writes. So files of a server
are given to QEMU's user here, and libvirt leaves their owners alone.
"""

from __future__ import annotations

import functools

from kvmha.host import CommandError
from kvmha.storage import guest_user
from kvmha.storage.disks import find_disks, find_drbd_minor, find_written_disks
from kvmha.store.blocks import GENIDS
from kvmha.tools.domain import error_policy
from kvmha.tools.domain.genid import read_genid, with_genid
from kvmha.tools.libvirt import qemu_conf
from kvmha.tools.qemu import qemu_img

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.storage.disks import WrittenDisk
    from kvmha.tools.domain.disks import Disk

    Chain = tuple[tuple[str, str], ...]

LIMIT = 20.0
"""Seconds for the headers of one disk's images."""


def complete(agent: VirtualDomain, xml: str) -> str:
    """Return the definition to start from; what cannot be found out is left to libvirt."""
    xml = _renew_genid(agent, xml)
    xml = _avoid_native_io(agent, error_policy.with_stop(xml))
    disks = [
        each
        for each in agent.use_disk("its storage", lambda: find_written_disks(agent.host, xml))
        if each.disk.path and (each.is_on_server or each.disk.image.image_format == "qcow2")
    ]
    if not disks:
        return xml
    from kvmha.tools.domain import disk_sources

    calls = [functools.partial(_prepare, agent, disk) for disk in disks]
    answers = agent.host.call_in_parallel(calls, what="storage", timeout=min(LIMIT, agent.time_left() / 4))
    chains = {}
    owned = []
    for disk, answer in zip((each.disk for each in disks), answers):
        if isinstance(answer, BaseException):
            agent.report.log(f"{disk.target}: its images are left to libvirt: {answer}", warning=True)
            continue
        if answer[0] is not None and not (disk.chain or disk.is_chain_whole):
            chains[disk.target] = answer[0]
        owned += [disk.target] if answer[1] else []
    return disk_sources.complete_disks(xml, chains, owned)


def _renew_genid(agent: VirtualDomain, xml: str) -> str:
    """Return a user's own definition with the id of its last restore. One that the cluster keeps has that already."""
    if "</genid>" not in xml or agent.param("definition"):
        return xml
    from kvmha.tools.pacemaker import crm_attribute

    name = GENIDS.name_of(read_genid(xml).lower())
    try:
        genid = crm_attribute.read_property(agent.host, name, timeout=min(LIMIT, agent.time_left() / 4))
    except CommandError as error:
        agent.report.log(f"its <genid> may be outdated, as the cluster does not answer: {error}", warning=True)
        return xml
    return with_genid(xml, genid) if genid else xml


def _avoid_native_io(agent: VirtualDomain, xml: str) -> str:
    if "native" not in xml:
        return xml
    from kvmha.tools.domain import disk_elements

    on_drbd = [disk.target for disk in find_disks(agent.host, xml) if find_drbd_minor(agent.host, disk) is not None]
    return disk_elements.replace_native_io(xml, on_drbd)


def _prepare(agent: VirtualDomain, written: WrittenDisk) -> tuple[Chain | None, bool]:
    """Return the images below a disk, and whether it was given to QEMU's user with all of them."""
    disk = written.disk
    chain = _read_chain(agent, written.disk)
    if not written.is_on_server or disk.names_owner or agent.param("hypervisor") != "qemu:///system":
        return chain, False
    user = guest_user.find_guest_user(agent.host)
    if not user.uid or qemu_conf.read(agent.host).get("dynamic_ownership") == "0":
        return chain, False
    try:
        for path in (disk.path, *(path for path, _format in chain or ())):
            if agent.host.mode_and_owner(path)[1] != user.uid:
                agent.host.set_owner(path, user.uid, user.gid)
    except PermissionError:
        # With root_squash libvirt cannot change an owner either.
        return chain, False
    return chain, True


def _read_chain(agent: VirtualDomain, disk: Disk) -> Chain | None:
    """Return path and format of the images below a disk; None where that is left to libvirt."""
    image_format = disk.image.image_format or "raw"
    if image_format not in ("qcow2", "raw") or disk.image.slice:
        return None
    launcher = guest_user.launcher_for(agent.host, disk.path, write=False)
    if image_format == "raw":
        return () if launcher else None
    if not launcher and not qemu_img.parse_header(agent.host.read_bytes(disk.path, limit=qemu_img.HEADER)):
        return None
    return qemu_img.parse_chain(agent.host.run(*launcher, *qemu_img.chain_argv(disk.path), timeout=LIMIT).out)
