"""The copies of the images on all nodes. A node fetches what it lacks from another one, by ssh as root."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Collection, Iterable, Mapping

from kvmha.actions.command_frame.progress import Progress, Say, say_nothing
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.actions.images import catalog, own_copies, sources
from kvmha.actions.images.catalog import Image
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.missing_files import LIBVIRT_FOLDER
from kvmha.errors import UserError
from kvmha.host import CommandFailed, Host
from kvmha.nodes.access import UNREACHED, NodeAccess
from kvmha.nodes.calls import Call, Nothing
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy, without_subject
from kvmha.store.files import IMAGE_FILES
from kvmha.tools.pacemaker.cib import Cib

ASK_TIMEOUT_S = 60.0
COPY_TIMEOUT_S = 6 * 3600.0

DEFINITION_FOLDERS = ("/run/libvirt/qemu", "/etc/libvirt/qemu")
"""Where libvirt has a file for each domain that runs, and for each that it keeps."""


class NodeImages(Record):
    """What a node says of its images; other nodes read it as JSON."""

    sizes: Mapping[str, int] = {}
    """The bytes of each copy, by the name of its file."""
    room: int = 0
    users: Mapping[str, tuple[str, ...]] = {}
    """By the name of a file, the domains that have it: running, kept by libvirt, or defined by a file of the node."""
    has_libvirt: bool = True
    """A node that is there for its vote alone needs no images."""
    error: str = ""
    """Why nothing is known of it."""

    def has(self, image: Image) -> bool:
        """Tell whether it has a copy."""
        return self.sizes.get(image.file) == image.size

    def lacks(self, image: Image) -> bool:
        """Tell whether it needs a copy, or may."""
        return self.has_libvirt and not self.has(image)


class FetchRequest(Record):
    """An image, and the nodes that have it."""

    name: str
    holders: tuple[str, ...]


LIST_IMAGES = Call("image-list", Nothing, NodeImages)
FETCH_IMAGE = Call("image-fetch", FetchRequest, Nothing)


@LIST_IMAGES.answered_by
def _answer_list(host: Host, _request: Nothing) -> NodeImages:
    return read_own(host, LiveCluster(host).require().records)


@FETCH_IMAGE.answered_by
def _answer_fetch(host: Host, request: FetchRequest) -> Nothing:
    live = LiveCluster(host).require()
    fetch(live.access, catalog.find(live.records, request.name), request.holders)
    return Nothing()


def read_own(host: Host, live: Cib) -> NodeImages:
    """Return what this node says of its images."""
    sizes = own_copies.list_sizes(host)
    users = dict[str, list[str]]()
    definitions = {each.params.get("config", ""): each.id for each in live.primitives() if each.agent in GUEST_AGENTS}
    if sizes:
        for folder in DEFINITION_FOLDERS:
            files = (file for file in host.list_names(folder) if file.endswith(".xml"))
            definitions.update({f"{folder}/{file}": file.removesuffix(".xml") for file in files})
        for path, guest in definitions.items():
            with contextlib.suppress(FileNotFoundError):
                text = host.read(path) if path else ""
                for file in (file for file in sizes if is_named(f"{IMAGE_FILES.path}/{file}", text)):
                    users.setdefault(file, []).append(guest)
    return NodeImages(
        sizes=sizes,
        room=own_copies.query_room(host),
        users={file: tuple(names) for file, names in users.items()},
        has_libvirt=host.exists(LIBVIRT_FOLDER),
    )


def is_named(path: str, xml: str) -> bool:
    """Tell whether a definition, or libvirt's status of a domain, has a path."""
    return any(f"{quote}{path}{quote}" in xml for quote in "'\"")


def query(access: NodeAccess, live: Cib, nodes: Iterable[str]) -> dict[str, NodeImages]:
    """Return what each of these nodes says of its images."""

    def query_node(node: str) -> NodeImages:
        if node == access.here:
            return read_own(access.host, live)
        return LIST_IMAGES.call(access, node, Nothing(), timeout=ASK_TIMEOUT_S)

    names = tuple(nodes)
    calls = [functools.partial(query_node, node) for node in names]
    answers = access.host.call_in_parallel(calls, what="kvmha image", timeout=ASK_TIMEOUT_S + 2.0)
    return {
        node: answer if isinstance(answer, NodeImages) else NodeImages(error=_explain(answer))
        for node, answer in zip(names, answers)
    }


def _explain(error: object) -> str:
    if isinstance(error, CommandFailed) and error.done.rc == UNREACHED:
        return with_remedy(error.done.err.strip().rpartition("\n")[2], "let root log in there by ssh")
    return str(error)


def fetch(access: NodeAccess, image: Image, holders: Iterable[str], say: Say = say_nothing) -> None:
    """Give this node its copy, from the first of these nodes whose own is whole. Raises UserError."""
    host = access.host
    errors = []
    with own_copies.hold(host, image.name, timeout=COPY_TIMEOUT_S):
        if own_copies.list_sizes(host).get(image.file) == image.size:
            return
        if image.size > (room := own_copies.query_room(host)):
            raise own_copies.no_room_error(image.name, access.here, image.size, room)
        for node in holders:
            progress = Progress(host, say, f"{image.name}: fetching from {node}", image.size)
            with sources.open_copy(access, node, image.path) as chunks:
                draft = own_copies.write_draft(host, image.name, chunks, progress.add)
            if draft.sha256 == image.sha256:
                own_copies.keep(host, draft, image)
                return
            errors.append(f"the copy from {node} is {'damaged' if draft.size == image.size else 'cut off'}")
    problem = ", ".join(errors) or "no online node has the image"
    raise UserError(
        about(image.name, problem), "add its file again with " + advise("kvmha image add FILE", blanks=["FILE"])
    )


def spread(access: NodeAccess, image: Image, nodes: Collection[str], holders: Collection[str]) -> dict[str, str]:
    """Have these nodes fetch an image at the same time; return why, for each that has not."""

    def fetch_on(node: str) -> None:
        if node == access.here:
            fetch(access, image, holders)
        else:
            request = FetchRequest(name=image.name, holders=tuple(holders))
            FETCH_IMAGE.call(access, node, request, timeout=COPY_TIMEOUT_S)

    calls = [functools.partial(fetch_on, node) for node in nodes]
    answers = access.host.call_in_parallel(calls, what="kvmha image", timeout=COPY_TIMEOUT_S + 2.0) if calls else []
    return {node: without_subject(image.name, _explain(answer)) for node, answer in zip(nodes, answers) if answer}


def provide(store: GuestStore, name: str, kind: str, *, option: str, nodes: Collection[str] = ()) -> Image:
    """Return an image of the cluster, once the online ones of these nodes, by default of all, have it.

    Raises UserError, which begins with ``option``; a node that cannot get it is an objection. A dry run copies nothing.
    """
    live = store.live.records
    image = catalog.find(live, name, option=option)
    access = store.live.access
    if image.kind != kind:
        raise UserError(about(option, f"{name} is {catalog.NOUNS[image.kind]} (expected {catalog.NOUNS[kind]})"))
    wanted = store.live.list_online(nodes)
    answers = query(access, live, store.live.list_online())
    holders = [node for node, answer in answers.items() if answer.has(image)]
    errors = {node: answers[node].error for node in wanted if answers[node].error}
    lacking = [node for node in wanted if answers[node].lacks(image) and node not in errors]
    if not holders and not errors:
        raise UserError(
            about(option, f"no online node has the image {name}"),
            "add its file again with " + advise("kvmha image add FILE", blanks=["FILE"]),
        )
    if lacking:
        verb = "would be copied" if store.options.is_dry_run else "copying the image"
        store.options.report(f"{name}: {verb} to {', '.join(lacking)}")
        errors.update({} if store.options.is_dry_run else spread(access, image, lacking, holders))
    store.refuse([f"{option}: {node} may lack the image {name}: {error}" for node, error in errors.items()])
    return image
