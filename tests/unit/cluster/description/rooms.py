"""Descriptions of clusters in server rooms."""

from __future__ import annotations

DEVICE = "quorum: {device: {host: 10.77.9.5}}"
LMS = "quorum: {device: {host: 10.77.9.5, algorithm: lms}}"
WATCHDOG = "sbd: {watchdog_timeout: 15}"
SBD_DISK = "sbd: {devices: [/dev/disk/by-id/wwn-1]}"
DRBD = 'replication: {version: "9"}\ndrbd: [{name: r0, minor: 0, disk: /dev/vg0/r0, port: 7788, nodes: [%s]}]'

NODE = """\
  - name: n{number}
    addresses: [10.77.0.1{number}, 10.77.1.1{number}]
    memory: 8192
    fencing: {{agent: fence_ipmilan, options: {{ip: 10.77.9.1{number}}}}}
"""


def describe(rooms: str, *lines: str) -> str:
    """Return a cluster.yaml with a node for each letter, which is its room; a dash is none."""
    nodes = (
        NODE.format(number=number) + (f"    room: {room}\n" if room != "-" else "")
        for number, room in enumerate(rooms, 1)
    )
    return "cluster: demo\nnodes:\n" + "".join(nodes) + "".join(f"{line}\n" for line in lines)
