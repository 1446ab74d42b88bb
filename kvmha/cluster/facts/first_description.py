"""A first cluster.yaml for a cluster that was set up by hand: its nodes, their fence devices, and corosync's token."""

from __future__ import annotations

import json
from collections.abc import Iterator

from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import FenceDevice
from kvmha.cluster.facts.ring import Ring
from kvmha.policy.cluster.secret_names import HIDDEN, has_secret_address, is_secret
from kvmha.tools.fencing.fence_agent import parse_host_map

HEAD = f"""\
# A draft from the running cluster. Enter the passwords in place of {HIDDEN}, and look at kvmha cluster diff.
# Guests, addresses and DRBD are not in it: kvmha cluster apply keeps what is not described.
"""


def draft(facts: Facts, ring: Ring) -> str:
    """Return the text."""
    lines = [f"cluster: {json.dumps(ring.cluster)}", f"timing: {{token: {ring.totem.token}}}"]
    if ring.quorum.device is not None:
        lines.append(f"quorum: {{device: {{host: {json.dumps(ring.quorum.device.host)}}}}}")
    lines.append("nodes:")
    for node in ring.nodes:
        addresses = json.dumps([address for _, address in sorted(node.addresses)])
        lines += [f"  - name: {json.dumps(node.name)}", f"    addresses: {addresses}", "    fencing:"]
        for number, level in enumerate(facts.fencing_of(node.name), 1):
            lines += [line for device in level for line in _device_lines(device, node.name, number)]
    return HEAD + "\n".join(lines) + "\n"


def _device_lines(device: FenceDevice, node: str, level: int) -> Iterator[str]:
    """Yield a device without what says whom it fences, and when: the templates set that."""
    options = {name: value for name, value in device.params.items() if not name.startswith("pcmk_") and name != "delay"}
    plug = parse_host_map(device.params).get(node)
    options |= {"plug": plug} if plug else {}
    pairs = (
        f"{name}: {HIDDEN if is_secret(name) or has_secret_address(value) else json.dumps(value, ensure_ascii=False)}"
        for name, value in options.items()
    )
    yield f"      - agent: {json.dumps(device.agent)}  # {device.id}"
    if level > 1:
        yield f"        level: {level}"
    yield f"        options: {{{', '.join(pairs)}}}"
