"""Tell a guest that it was set back in time, by a new <genid> (Microsoft: Virtual Machine Generation ID).

A domain controller that does not learn of it uses its sequence numbers twice, and its replication fails.
"""

from __future__ import annotations

import secrets
import uuid
from typing import TYPE_CHECKING

from kvmha.actions.guest_config.change import read_definitions
from kvmha.actions.guest_data.live_cluster import find_params, read_definition
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import moved_definition
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions

if TYPE_CHECKING:
    from kvmha.actions.guest_config.guest_store import ChangeOptions
    from kvmha.host import Host
    from kvmha.tools.pacemaker.cib import Element


def renew(host: Host, guest: str, options: ChangeOptions) -> None:
    """Give a guest that has a fixed generation id a new one, for its next start. Raises CommandError, UserError."""
    document = cib.query_document(host)
    params = find_params(document, guest)
    if not moved_definition.read_genid(read_definition(host, document, guest)):
        return
    if not params.get("definition"):
        problem = about(guest, "its <genid> is not renewed, as its definition is a file of yours")
        options.warn(with_remedy(problem, "change it there", advise(f"kvmha guest add {guest}", "takes it over")))
        return
    genid = str(uuid.UUID(bytes=secrets.token_bytes(16), version=4))
    author = options.author

    def edit(root: Element) -> None:
        stored = read_definitions(root)
        kept = stored[params["domain"]]
        stored[params["domain"]] = kept.replace(
            xml=moved_definition.with_genid(kept.xml, genid),
            revision=kept.revision + 1,
            changed_at=author.at,
            changed_by=author.name,
            changed_on=author.node,
        )
        guest_definitions.write(root, stored)

    cib.apply_edit(host, edit)
