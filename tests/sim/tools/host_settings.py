"""What the set-up of a host asks of it and sets: its addresses, the kernel's settings, and corosync's own check."""

from __future__ import annotations

import json
import re

from kvmha.tools.corosync import corosync_conf
from kvmha.tools.network import ip_address
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools.links import Links
from tests.sim.tools.sh import parse_options


@program("ip")
def ip(process):
    """Print the one card of a node, which has the first of its addresses; the other is its management controller's."""
    if hasattr(process.parent, "namespace"):
        return process.parent.namespace.run_ip(process.argv[1:])
    if process.argv[1:4] == ("link", "set", "dev"):
        return process.node.part(Links).set_link(process.argv[4], process.argv[5:])
    address = process.node.addresses[0]
    if process.argv[1:] == ("-oneline", "address"):
        return "".join(f"2: eth0    inet {each}/24 scope global eth0\n" for each in process.node.list_addresses())
    if process.argv[1:4] == ("-o", "route", "get"):
        network = process.argv[4].rpartition(".")[0] + "."
        source = next((each for each in process.node.list_addresses() if each.startswith(network)), address)
        return f"{process.argv[4]} dev eth0 src {source} uid 0\n"
    if process.argv != ip_address.ARGV:
        raise NotPlayed(" ".join(process.argv))
    card = {"ifname": "eth0", "flags": ["BROADCAST", "MULTICAST", "UP", "LOWER_UP"], "mtu": 1500}
    return json.dumps([{**card, "addr_info": [{"family": "inet", "local": address, "prefixlen": 24}]}])


@program("sysctl")
def sysctl(process):
    """Read a file of settings; none of them changes a simulated node."""
    path = parse_options(process, "quiet load= pattern=")[0]["load"]
    if not process.node.files.find(path):
        raise Exit(1, f'sysctl: cannot open "{path}": No such file or directory')


@program("corosync")
def corosync(process):
    if process.argv[1:] != ("-t",):
        raise NotPlayed(" ".join(process.argv))
    try:
        corosync_conf.read(process.node.host)
    except (OSError, corosync_conf.CorosyncConfError) as error:
        raise Exit(8, f"parse error in config: {error}") from None


@program("mount")
def mount(process):
    """Change the size of the tmpfs at /run, or make it writable."""
    if process.argv[1:] == ("-o", "remount,rw", "/run"):
        process.node.files.get("/run").volume.is_read_only = False
        return
    size = re.fullmatch(r"-o remount,size=(\d+) /run", " ".join(process.argv[1:]))
    if not size:
        raise NotPlayed(" ".join(process.argv))
    volume = process.node.files.get("/run").volume
    volume.free += int(size[1]) - volume.size
    volume.size = int(size[1])
    process.world.changed()
