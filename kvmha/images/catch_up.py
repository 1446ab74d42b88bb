"""Bring this node's copies into line with the cluster's list: after it was away, or has joined."""

from __future__ import annotations

import contextlib

from kvmha.admission import safety
from kvmha.changes.guest_store import query_cluster
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.images import catalog, listing, node_copies, own_copies
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.lock import HeldError
from kvmha.tools.systemd import background, systemctl

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host
    from kvmha.images.catalog import Image
    from kvmha.operations.progress import Say
    from kvmha.tools.pacemaker.cib import Document

UNIT, RETRY, TIMEOUT_S = "kvmha-images", "5min", 30.0


def start_if_due(host: Host, live: Document) -> bool:
    """Start the service that catches up, if there is work: a copy takes too long for the watch.

    Tell whether no image is being written, whose command may yet die. Raises CommandError.
    """
    drafts = own_copies.list_drafts(host)
    if _list_lacking(host, live) or _list_surplus(host, live) or any(own_copies.is_free(host, name) for name in drafts):
        settings = ("Restart=on-failure", f"RestartSec={RETRY}", f"Nice={background.NICENESS}")
        words = (*(f"--property={setting}" for setting in settings), *node_copies.AT_NODE, "--catch-up")
        done = host.run(*systemctl.transient_argv(UNIT, *words), timeout=TIMEOUT_S, ok=None)
        # One that is there already reads the list again before it ends.
        if done.rc and "already" not in done.err:
            raise CommandError((f"{UNIT}:",), f"cannot be started: {done.err.strip()}")
    return not drafts


def catch_up(host: Host, say: Say) -> list[str]:
    """Remove the copies of no image, and fetch those that are missing; return the errors. Raises UserError."""
    errors, tried = list[str](), set[str]()
    while True:
        tidy_up(host, say)
        live = query_cluster(host)
        image = next((each for each in _list_lacking(host, live) if each.file not in tried), None)
        if image is None:
            return errors
        tried.add(image.file)
        status = safety.query_status(host)
        answers = node_copies.query(_access(host), live.records, safety.list_online(status))
        try:
            node_copies.fetch(_access(host), image, [node for node, each in answers.items() if each.has(image)])
            say(f"{image.name}: this node has its copy of the image")
        except UserError as error:
            errors.append(str(error))


def fetch_image(host: Host, name: str, holders: Iterable[str]) -> None:
    """Fetch one image from one of these nodes. Raises UserError."""
    node_copies.fetch(_access(host), catalog.find(query_cluster(host).records, name), holders)


def tidy_up(host: Host, say: Say) -> None:
    """Remove the drafts of dead commands, and the copies that neither an image nor a guest has. Raises UserError."""
    safety.refuse_without_majority(host, safety.query_status(host))
    for name in own_copies.list_drafts(host):
        with contextlib.suppress(HeldError), own_copies.hold(host, name):
            say(f"{name}: deleting a part of the image, which an interrupted command has left")
    for path in _list_surplus(host, query_cluster(host)):
        # Who adds an image holds it until it is listed.
        with contextlib.suppress(HeldError), own_copies.hold(host, catalog.name_image(path)):
            if path in _list_surplus(host, query_cluster(host)):
                say(f"{path}: deleting it, as the cluster lists no such image")
                host.remove(path)


def _access(host: Host) -> NodeAccess:
    return NodeAccess(host, safety.own_node(host, safety.query_status(host)))


def _list_lacking(host: Host, live: Document) -> list[Image]:
    images = catalog.read(live.records).values()
    own = node_copies.read_own(host, live.records) if images else None
    return [image for image in images if own is not None and own.lacks(image)]


def _list_surplus(host: Host, live: Document) -> list[str]:
    files = own_copies.list_sizes(host).keys() - {image.file for image in catalog.read(live.records).values()}
    unused = files - node_copies.read_own(host, live.records).users.keys() if files else ()
    paths = (f"{catalog.FOLDER}/{file}" for file in sorted(unused))
    return [path for path in paths if not listing.list_defined(path, live.root)]
