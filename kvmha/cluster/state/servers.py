"""The servers that this node needs, with their addresses as this node resolves them."""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import partial

from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.servers import list_configured_servers
from kvmha.cluster.state.cluster import params_by_definition
from kvmha.cluster.state.host_storage import DEFINITION_LIMIT, read_definitions
from kvmha.cluster.state.node_facts import query_kept_definitions
from kvmha.host import Completed, Host
from kvmha.policy.hosts.node_facts import NAME_SERVER, STORAGE_SERVER, TIME_SERVER, Server
from kvmha.storage.disks import find_disks
from kvmha.tools.block import block_device
from kvmha.tools.linux import mountinfo, server_files
from kvmha.tools.network import network_path

SERVER_OF_MOUNT = re.compile(r"(?:^//|^|,)(?:[^@,/]*@)?(\[[^\]]+\]|[\w.-]+)(?=:|(?<=[\w\]])/)")
"""The hosts in ``nas:/export``, ``[fd00::7]:/export``, ``//nas/share``, ``user@nas:`` and ``mon1:6789,mon2:6789:/``."""


def gather_servers(host: Host, configuration: Facts) -> tuple[Server, ...]:
    """Return the servers of this node's own files, and those of the configuration. Raises OSError, CommandError."""
    paths = tuple(params_by_definition(configuration))
    texts, _ = read_definitions(host, paths, query_kept_definitions(host, paths))
    storage = host.call_with_timeout(
        lambda: [*_find_storage_servers(host, paths, texts.values()), *block_device.read_iscsi_portals(host)],
        what="the guests' storage",
        timeout=DEFINITION_LIMIT,
    )
    servers = (
        *(Server(role=NAME_SERVER, host=name) for name in server_files.read_name_servers(host)),
        *(Server(role=TIME_SERVER, host=name) for name in server_files.read_time_servers(host)),
        *(Server(role=STORAGE_SERVER, host=name) for name in storage),
        *list_configured_servers(configuration),
    )
    listed = server_files.read_hosts(host)
    asked = sorted({server.host for server in servers if _needs_dns(server.host, listed)})
    calls = [partial(host.run, *network_path.lookup_argv(name), timeout=network_path.LIMIT) for name in asked]
    answers = zip(asked, host.call_in_parallel(calls, what="DNS", timeout=network_path.LIMIT + 1))
    resolved = {
        name.lower(): tuple(dict.fromkeys(line.split()[0] for line in done.out.splitlines() if line.strip()))
        for name, done in answers
        if isinstance(done, Completed)
    }
    addresses = {**resolved, **listed}
    return tuple(
        server.replace(addresses=addresses.get(server.host.lower(), ()), needs_dns=server.host in asked)
        for server in dict.fromkeys(servers)
    )


def _needs_dns(name: str, listed: Mapping[str, object]) -> bool:
    try:
        ipaddress.ip_address(name.partition("%")[0])
    except ValueError:
        return name.lower() not in listed
    return False


def _find_storage_servers(host: Host, definitions: Iterable[str], texts: Iterable[str]) -> Iterator[str]:
    """Yield the servers of guests' network disks, and of the mounts that have their disks or definitions."""
    paths = [path for path in definitions if path.startswith("/")]
    mounts = mountinfo.read(host)
    for text in texts:
        # A definition that cannot be parsed has a rule of its own.
        with contextlib.suppress(ValueError):
            images = [image for disk in find_disks(host, text) if not disk.is_optional for image in disk.images]
            paths += [image.path for image in images if image.path]
            yield from (server["name"] for image in images for server in image.servers if server.get("name"))
    for path in paths:
        mount = mountinfo.resolve_path(host, path, mounts)[1]
        if mount is not None and mount.type in mountinfo.NETWORK:
            yield from (name.strip("[]") for name in SERVER_OF_MOUNT.findall(mount.source))
