"""Block devices as sysfs shows them: what they stand on, and how their transport waits. Nothing here starts any I/O."""

from __future__ import annotations

import re

from kvmha.host import Host, read_or_empty
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator


BLOCK = "/sys/class/block"
BY_NUMBER = "/sys/dev/block"
ISCSI_SESSIONS = "/sys/class/iscsi_session"
ISCSI_CONNECTIONS = "/sys/class/iscsi_connection"
FC_PORTS = "/sys/class/fc_remote_ports"
RBD_DEVICES = "/sys/bus/rbd/devices"

OTHER_NETWORK_DISKS = ("nbd", "etherd", "rnbd")
"""How the names of disks begin whose time-outs sysfs does not tell."""

DRBD = "drbd"
"""How the names of DRBD's devices begin."""

MULTIPATH_ID = "mpath-"
"""How the UUID of a multipath map begins, before its WWID."""


class Transport(Record):
    """What a disk that is not in the host is reached by, such as an iSCSI session."""

    kind: str
    """iscsi, fc, nvme, rbd, or other."""
    name: str
    """The target's name."""
    wait_s: float | None
    """How long I/O waits for a lost target before it fails; None if it is not known, or has no end."""
    is_endless: bool
    setting: str


def name_of_number(host: Host, number: tuple[int, int]) -> str:
    """Return the kernel's name of the device with a major and minor number; empty if there is none."""
    return host.link(f"{BY_NUMBER}/{number[0]}:{number[1]}").rpartition("/")[2]


def walk_down(host: Host, name: str) -> Iterator[str]:
    """Yield a device and all that it stands on: the disk of a partition, the devices below a volume or a mapping."""
    waiting = [name]
    seen = set()
    while waiting:
        name = waiting.pop(0)
        if not name or name in seen:
            continue
        seen.add(name)
        yield name
        if host.exists(f"{BLOCK}/{name}/partition"):
            waiting.append(host.link(f"{BLOCK}/{name}").split("/")[-2])
        waiting += host.list_names(f"{BLOCK}/{name}/slaves")


def multipath_wwid(host: Host, name: str) -> str:
    """Return the WWID of a multipath map; empty for any other device."""
    uuid = _read(host, f"{BLOCK}/{name}/dm/uuid")
    return uuid[len(MULTIPATH_ID) :] if uuid.startswith(MULTIPATH_ID) else ""


def read_volume_group(host: Host, name: str) -> str:
    """Return the UUID of a logical volume's group, without dashes; empty for any other device."""
    uuid = _read(host, f"{BLOCK}/{name}/dm/uuid")
    return uuid[len("LVM-") :][:32] if uuid.startswith("LVM-") else ""


def read_mapped_name(host: Host, name: str) -> str:
    """Return what the device mapper calls a device; empty for any other."""
    return _read(host, f"{BLOCK}/{name}/dm/name")


def read_wwid(host: Host, name: str) -> str:
    """Return what identifies a SCSI disk on every host, as the kernel read it when it found the disk."""
    return _read(host, f"{BLOCK}/{name}/device/wwid")


def read_identity(host: Host, name: str) -> str:
    """Return the WWID of a multipath map, a SCSI disk or an NVMe namespace, or the UUID of an array of md; or nothing.

    A LUN has the same with multipath and without: scsi_id, which names the map, has a digit for the kernel's prefix.
    """
    wwid = multipath_wwid(host, name) or read_wwid(host, name) or _read(host, f"{BLOCK}/{name}/wwid")
    return wwid.replace("naa.", "3", 1).replace("eui.", "2", 1) or _read(host, f"{BLOCK}/{name}/md/uuid")


def read_sector_size(host: Host, name: str) -> int:
    """Return the bytes of a device's logical sector; a partition has those of its disk. 0 if that is not known."""
    sizes = (_read(host, f"{BLOCK}/{each}/queue/logical_block_size") for each in walk_down(host, name))
    return int(next(filter(None, sizes), 0))


def zoned_disks(host: Host) -> tuple[str, ...]:
    """Return the disks that are written in zones, as shingled ones are, with how they say it: ``sdb host-aware``."""
    models = ((name, _read(host, f"{BLOCK}/{name}/queue/zoned")) for name in host.list_names(BLOCK))
    return tuple(f"{name} {model}" for name, model in models if model not in ("", "none"))


def find_transport(host: Host, name: str) -> Transport | None:
    """Return what a disk is reached by; None for one that is in the host."""
    if host.exists(f"{BLOCK}/{name}/partition"):
        return None
    if name.startswith("nvme"):
        return _read_nvme(host, name)
    if re.fullmatch(r"rbd\d+", name):
        return _read_rbd(host, name)
    if name.startswith(OTHER_NETWORK_DISKS):
        return Transport(kind="other", name=name, wait_s=None, is_endless=False, setting="a disk on the network")
    # ../../devices/platform/host6/session1/target6:0:0/6:0:0:1/block/sdb
    path = host.link(f"{BLOCK}/{name}")
    session = re.search(r"/(session\d+)/", path)
    if session is not None:
        return _read_session(host, session[1])
    port = re.search(r"/(rport-[\d:-]+)/", path)
    return _read_port(host, port[1]) if port is not None else None


def read_iscsi_portals(host: Host) -> list[str]:
    """Return the addresses of the targets at which this host is logged in."""
    paths = (f"{ISCSI_CONNECTIONS}/{name}/persistent_address" for name in host.list_names(ISCSI_CONNECTIONS))
    return [address for path in paths if (address := _read(host, path))]


def _read_session(host: Host, session: str) -> Transport:
    """Return an iSCSI session; its time is ``off`` where I/O waits for ever (scsi_transport_iscsi.c).

    The time begins when the initiator has noticed that the target is lost: it asks after ``recv_tmo`` seconds of
    silence, and gives up after ``ping_tmo`` more.
    """
    text = _read(host, f"{ISCSI_SESSIONS}/{session}/recovery_tmo")
    connection = f"{ISCSI_CONNECTIONS}/connection{session[len('session') :]}:0"
    silence, answer = (_parse_seconds(_read(host, f"{connection}/{name}")) for name in ("recv_tmo", "ping_tmo"))
    seconds = _parse_seconds(text)
    is_noticed = bool(silence and answer)
    return Transport(
        kind="iscsi",
        name=_read(host, f"{ISCSI_SESSIONS}/{session}/targetname"),
        wait_s=seconds + silence + answer if seconds is not None and silence and answer else None,
        is_endless=text == "off",
        setting=(f"iSCSI noop_out {silence:g} + {answer:g} s + " if is_noticed else "iSCSI noop_out off, ")
        + f"replacement_timeout {text}{'' if text == 'off' else ' s'}",
    )


def _read_port(host: Host, port: str) -> Transport:
    """Return a port; without fast_io_fail_tmo I/O waits until the port is removed (scsi_transport_fc.c)."""
    times = {name: _read(host, f"{FC_PORTS}/{port}/{name}") for name in ("fast_io_fail_tmo", "dev_loss_tmo")}
    name = "dev_loss_tmo" if _parse_seconds(times["fast_io_fail_tmo"]) is None else "fast_io_fail_tmo"
    return Transport(
        kind="fc",
        name=_read(host, f"{FC_PORTS}/{port}/port_name"),
        wait_s=_parse_seconds(times[name]),
        is_endless=False,
        setting=f"Fibre Channel {name} {times[name]} s",
    )


def _read_nvme(host: Host, name: str) -> Transport | None:
    """Return the fabric of a namespace: I/O waits for the last of its controllers (drivers/nvme/host/sysfs.c).

    Its device is a controller, or a subsystem with several. The time begins when a keep-alive was not answered.
    """
    device = f"{BLOCK}/{name}/device"
    folders = [f"{device}/{each}" for each in host.list_names(device) if re.fullmatch(r"nvme\d+", each)] or [device]
    transports = []
    for folder in (each for each in folders if _read(host, f"{each}/transport") != "pcie"):
        times = {key: _read(host, f"{folder}/{key}") for key in ("fast_io_fail_tmo", "ctrl_loss_tmo", "kato")}
        key = "ctrl_loss_tmo" if _parse_seconds(times["fast_io_fail_tmo"]) is None else "fast_io_fail_tmo"
        seconds = _parse_seconds(times[key])
        silence = _parse_seconds(times["kato"]) or 0.0
        setting = f"NVMe keep-alive {silence:g} s + {key} {times[key]}{'' if seconds is None else ' s'}"
        transports.append(
            Transport(
                kind="nvme",
                name=_read(host, f"{folder}/subsysnqn") or name,
                wait_s=None if seconds is None else silence + seconds,
                is_endless=times[key] == "off",
                setting=setting if times[key] else "NVMe, whose controller does not tell",
            )
        )
    return max(transports, key=lambda each: (each.is_endless, each.wait_s is None, each.wait_s or 0.0), default=None)


def _read_rbd(host: Host, name: str) -> Transport:
    """Return an image of Ceph that the kernel has mapped; without osd_request_timeout I/O waits for ever (rbd(8))."""
    folder = f"{RBD_DEVICES}/{name[len('rbd') :]}"
    options = _read(host, f"{folder}/config_info")
    match = re.search(r"\bosd_request_timeout=([1-9]\d{0,9})", options)
    return Transport(
        kind="rbd",
        name=f"{_read(host, f'{folder}/pool')}/{_read(host, f'{folder}/name')}" if options else name,
        wait_s=float(match[1]) if match else None,
        is_endless=bool(options) and match is None,
        setting=f"rbd osd_request_timeout {f'{match[1]} s' if match else 'not set' if options else 'not known'}",
    )


def _parse_seconds(text: str) -> float | None:
    return float(text) if re.fullmatch(r"\d{1,10}", text, re.ASCII) else None


def _read(host: Host, path: str) -> str:
    return read_or_empty(host, path).strip()
