"""The images of the cluster, each with the nodes that have it and the guests that use it."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.actions.guest_config.change import read_definitions
from kvmha.actions.images import catalog, node_copies, own_copies
from kvmha.actions.images.catalog import Image
from kvmha.actions.images.node_copies import NodeImages
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.record import Record, plain
from kvmha.store.files import IMAGE_FILES
from kvmha.tools.pacemaker.cib import Cib, Element
from kvmha.tools.pacemaker.crm_mon import ClusterStatus


class ListedImage(Record):
    """An image with all that is known of it."""

    name: str
    kind: str
    size: int
    sha256: str
    added_at: float
    added_by: str
    made_for: str
    path: str
    nodes: tuple[str, ...]
    """Those that have a copy."""
    lacking: tuple[str, ...]
    """Those that answer, and lack one."""
    guests: tuple[str, ...]


class Listing(Record):
    """All images."""

    images: tuple[ListedImage, ...]
    unanswered: Mapping[str, str]
    """The nodes whose copies are not known, each with the reason."""
    unlisted: tuple[str, ...]
    """The paths of this node's copies of no image, as a rebuilt cluster has them."""


def list_images(host: Host) -> Listing:
    """Return the images; the nodes are asked only if there are any. Raises UserError, CommandError."""
    live = LiveCluster(host).require()
    images = catalog.read(live.records).values()
    unlisted = tuple(list_unlisted(host, live.records))
    if not images:
        return Listing(images=(), unanswered={}, unlisted=unlisted)
    answers = node_copies.query(live.access, live.records, live.list_online())
    errors = {node: answer.error for node, answer in answers.items() if answer.error}
    return Listing(
        images=tuple(describe(image, live.root, answers) for image in images),
        unanswered={**errors, **dict.fromkeys(list_offline(live.status), "offline")},
        unlisted=unlisted,
    )


def list_unlisted(host: Host, live: Cib) -> list[str]:
    """Return the paths of this node's copies that the cluster does not list."""
    files = own_copies.list_sizes(host).keys() - {image.file for image in catalog.read(live).values()}
    return [f"{IMAGE_FILES.path}/{file}" for file in sorted(files)]


def list_offline(status: ClusterStatus) -> list[str]:
    """Return the nodes that are away."""
    return [node.name for node in status.nodes if node.kind in ("", "member") and not node.is_online]


def describe(image: Image, root: Element, answers: Mapping[str, NodeImages]) -> ListedImage:
    """Return an image with what the configuration and the nodes say of it."""
    running = {guest for answer in answers.values() for guest in answer.users.get(image.file, ())}
    return ListedImage(
        **plain(image),
        path=image.path,
        guests=tuple(sorted(running.union(list_defined(image.path, root)))),
        nodes=tuple(node for node, answer in answers.items() if answer.has(image)),
        lacking=tuple(node for node, answer in answers.items() if answer.lacks(image) and not answer.error),
    )


def list_defined(path: str, root: Element) -> list[str]:
    """Return the guests whose definitions in the configuration name a path."""
    return [name for name, kept in read_definitions(root).items() if node_copies.is_named(path, kept.xml)]
