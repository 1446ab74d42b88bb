"""The record of the last update of the nodes, in the cluster's configuration."""

from __future__ import annotations

import base64
import zlib

from kvmha.errors import UserError
from kvmha.policy import update_run
from kvmha.policy.update_run import UpdateRun
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties

PROPERTY = "kvmha-update"
"""The property, and the id of its block."""


def read(live: Cib) -> UpdateRun | None:
    """Return the last update; None if there was none. Raises UserError if it cannot be read."""
    packed = own_properties.read(live, PROPERTY).get(PROPERTY)
    if packed is None:
        return None
    try:
        return update_run.parse_run(zlib.decompress(base64.b64decode(packed, validate=True)).decode())
    except (update_run.UnreadableUpdate, ValueError, zlib.error) as error:
        raise UserError(f"cannot read the record of the last kvmha update in the CIB: {error}") from None


def write(root: Element, run: UpdateRun) -> None:
    """Write an update into a configuration, in place of the last one."""
    packed = base64.b64encode(zlib.compress(update_run.format_run(run).encode(), 9)).decode()
    own_properties.write(root, PROPERTY, {PROPERTY: packed})


def find_updated_node(live: Cib) -> str:
    """Return the node whose update has begun and is not done; empty if there is none, or that cannot be read."""
    try:
        run = read(live)
    except UserError:
        return ""
    node = run.next_node if run is not None else None
    return node.node if node is not None and node.is_in_progress else ""
