"""The wire of a line between sites: passes packets from one TUN device to another, late and at a rate.

    line_relay.py FOLDER DELAY_S BITS_PER_S NAMESPACE...

The kernels that tests run on may have no netem. Each namespace gets the device ``line``; the first is the site with the
addresses 10.78.1.0/24, and so on. While FOLDER has a file ``cut-N``, site N sends and gets nothing. A rate of 0 is no
limit. It prints one line when the devices are there, and ends with its standard input; the devices go with it.
"""

from __future__ import annotations

import collections
import contextlib
import ctypes
import fcntl
import os
import select
import struct
import sys
import time

DEVICE = "line"

# linux/if_tun.h and linux/sched.h. With the offloads a packet of TCP has up to 64 KiB, which saves most of the work.
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TUN = 0x1
IFF_NO_PI = 0x1000
IFF_VNET_HDR = 0x4000
TUN_F_CSUM = 0x1
TUN_F_TSO4 = 0x2
CLONE_NEWNET = 0x40000000
IP_HEADER = 10
SITE_OF_DESTINATION = IP_HEADER + 18

QUEUE_S = 0.5
"""What would wait longer for its turn on a slow line is dropped."""


def open_device(namespace: str) -> int:
    with open(f"/run/netns/{namespace}") as file:
        if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), f"cannot enter {namespace}")
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    return device


def relay(folder: str, delay_s: float, bits_per_s: float, devices: dict[int, int]) -> None:
    sites = {device: site for site, device in devices.items()}
    under_way = {device: collections.deque() for device in sites}
    busy_until = dict.fromkeys(sites, 0.0)
    while True:
        due = [queue[0][0] for queue in under_way.values() if queue]
        ready, _, _ = select.select([0, *sites], [], [], max(min(due) - time.monotonic(), 0) if due else None)
        if 0 in ready:
            return
        now = time.monotonic()
        for device in ready:
            packet = os.read(device, 1 << 17)
            is_ours = packet[IP_HEADER] >> 4 == 4 and packet[SITE_OF_DESTINATION] in devices
            if is_ours and busy_until[device] < now + QUEUE_S:
                busy_until[device] = max(busy_until[device], now) + (8 * len(packet) / bits_per_s if bits_per_s else 0)
                under_way[device].append((busy_until[device] + delay_s, packet))
        for device, queue in under_way.items():
            while queue and queue[0][0] <= now:
                packet = queue.popleft()[1]
                ends = (sites[device], packet[SITE_OF_DESTINATION])
                if not any(os.path.exists(f"{folder}/cut-{site}") for site in ends):
                    # A device that is not up yet refuses it.
                    with contextlib.suppress(OSError):
                        os.write(devices[ends[1]], packet)


if __name__ == "__main__":
    opened = {site: open_device(namespace) for site, namespace in enumerate(sys.argv[4:], 1)}
    print("ready", flush=True)
    relay(sys.argv[1], float(sys.argv[2]), float(sys.argv[3]), opened)
