"""Tell a guest that it was set back in time, by a new <genid> (Microsoft: Virtual Machine Generation ID).

A domain controller that does not learn of it uses its sequence numbers twice, and its replication fails.
"""

from __future__ import annotations

import secrets
import uuid

from kvmha.actions.guest_config.change import make_revision, read_definitions
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.guest_data.live_cluster import find_params, read_definition
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.store.blocks import GENIDS
from kvmha.tools.domain.genid import read_genid, with_genid
from kvmha.tools.pacemaker.cib import Element, guest_definitions, own_properties


def renew(host: Host, guest: str, options: ChangeOptions) -> None:
    """Give a guest that has a fixed generation id a new one, for its next start. Raises CommandError, UserError."""
    document = LiveCluster(host).document
    params = find_params(document, guest)
    old = read_genid(read_definition(host, document, guest))
    if not old:
        return
    genid = str(uuid.UUID(bytes=secrets.token_bytes(16), version=4))

    def record(root: Element) -> None:
        own_properties.put(root, GENIDS, old.lower(), genid)

    def edit(root: Element) -> None:
        stored = read_definitions(root)
        kept = stored[params["domain"]]
        xml = with_genid(kept.xml, genid)
        stored[params["domain"]] = make_revision(xml, kept.passwords, kept, options.author)
        guest_definitions.write(root, stored)

    # A user's own definition stays as it is.
    LiveCluster(host).edit(edit if params.get("definition") else record)
