"""Whether a guest's disks and secrets are the same ones on all nodes that may run it, and not only of one name."""

from __future__ import annotations

import functools
from collections.abc import Collection, Iterator, Mapping

from kvmha.actions.admission import definition
from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.state.secret_files import read_guest_secrets
from kvmha.errors import UserError
from kvmha.host import CommandTimeout, Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, OldNodeError
from kvmha.policy.disks import disk_places
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.storage.places import read_places
from kvmha.tools.domain import graphics_passwords
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks

TIMEOUT_S = 20.0


class DisksAndSecrets(Record):
    """What a node has under the names in a definition; as the fields of GuestDefinition."""

    places: Mapping[str, str] = {}
    secrets: Mapping[str, str] = {}


class DefinitionText(Record):
    """A guest's definition, without its passwords."""

    xml: str


READ_DISKS_AND_SECRETS = Call("guest-disks-and-secrets", DefinitionText, DisksAndSecrets)


@READ_DISKS_AND_SECRETS.answered_by
def _answer(host: Host, request: DefinitionText) -> DisksAndSecrets:
    return _read_disks_and_secrets(host, definition.parse(request.xml, "the request").xml)


def _read_disks_and_secrets(host: Host, xml: str) -> DisksAndSecrets:
    return DisksAndSecrets(places=read_places(host, xml), secrets=read_guest_secrets(host, xml))


def find_objections(
    host: Host,
    name: str,
    xml: str,
    after: str,
    *,
    here: str,
    online: Collection[str],
    previous: str = "",
    planned: Collection[str] = (),
) -> Iterator[str]:
    """Yield the disks and secrets of a guest that differ between its nodes in the configuration ``after``.

    Those of its ``previous`` definition are no objection. Other nodes are asked as far as root can log in there.
    ``planned`` are the disks that a pool is about to make.
    """

    def read() -> tuple[DisksAndSecrets, DisksAndSecrets]:
        current = _read_disks_and_secrets(host, xml)
        return current, _read_disks_and_secrets(host, previous) if previous else DisksAndSecrets()

    try:
        # A storage whose server is away never answers.
        own, known = host.call_with_timeout(read, what="storage", timeout=2 * TIMEOUT_S)
    except CommandTimeout as error:
        yield about(name, f"not known whether its disks are shared: on {here}, {error}")
        return
    new_places = {path: place for path, place in own.places.items() if place and path not in known.places}
    labels = [label for label in own.secrets if label not in known.secrets]
    if not new_places and not labels:
        return
    facts = facts_from_files(cib=after)
    allowed = facts.allowed_nodes(name)
    paths = facts.mounts.leave_out(name, new_places)
    if len(allowed) < 2:
        return
    in_pools = {*planned, *(disk.source for disk in pool_disks.read(cib.parse(after)).values())}
    answers = {here: own} if here in allowed else {}
    # A pool looks at its storage itself, and of this node's own there is no more to learn.
    if labels or not answers or any(path not in in_pools and paths[path] != disk_places.OWN for path in paths):
        others = [node for node in allowed if node in online and node != here]
        answers.update(_query_nodes(NodeAccess(host, here), others, graphics_passwords.take_out(xml)[0]))
    for path in paths:
        if why := disk_places.describe_unshared({node: each.places.get(path, "") for node, each in answers.items()}):
            remedy = "put it on shared storage or into a pool; or give nodes=NODE for one node, without failover"
            yield about(name, f"{path} is no shared disk: {why} ({remedy})")
    for label in labels:
        digests = {node: each.secrets[label] for node, each in answers.items() if label in each.secrets}
        first = next(iter(digests), "")
        for node in (node for node, digest in digests.items() if digest != digests[first]):
            remedy = "set the same value on all nodes with virsh secret-set-value"
            yield about(name, f"the secret {label} has another value on {node} than on {first} ({remedy})")


def _query_nodes(access: NodeAccess, nodes: list[str], xml: str) -> dict[str, DisksAndSecrets]:
    """Return the answers of those nodes that give one. Raises UserError for a node that is to be upgraded."""
    query = functools.partial(READ_DISKS_AND_SECRETS.call, access, request=DefinitionText(xml=xml), timeout=TIMEOUT_S)
    calls = [functools.partial(query, node) for node in nodes]
    answers = access.host.call_in_parallel(calls, what="kvmha", timeout=TIMEOUT_S + 1.0) if calls else []
    for answer in answers:
        if isinstance(answer, OldNodeError):
            raise UserError(str(answer))
    return {node: answer for node, answer in zip(nodes, answers) if isinstance(answer, DisksAndSecrets)}
