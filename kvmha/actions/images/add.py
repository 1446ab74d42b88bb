"""Add an image to the cluster: write it on this node, list it, and have the other nodes fetch it.

Invariant: an image is listed only once a node has all of it.
"""

from __future__ import annotations

import functools
import hashlib
from collections.abc import Mapping
from typing import Literal

from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.command_frame.progress import Progress
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore, claim_guests
from kvmha.actions.images import catalog, downloads, formats, inventory, node_copies, own_copies, sources
from kvmha.actions.images.catalog import Image
from kvmha.actions.images.downloads import Checksum
from kvmha.actions.images.inventory import ListedImage
from kvmha.actions.images.node_copies import NodeImages
from kvmha.actions.images.sources import Source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.record import Record
from kvmha.remedy import about

ImageResult = Literal["added", "copied", "unchanged", "removed"]


class ImageRequest(Record):
    """A request to add an image."""

    source: str
    """A file, a URL, or STDIN."""
    name: str = ""
    """By default that of its file."""
    checksum: Checksum | None = None
    """Of the file as it comes, also if that is compressed."""
    size: int = 0
    """The bytes that must arrive, where they are known."""
    made_for: str = ""


class ImageChange(Record):
    """What became of an image; in a dry run, what would. Of a download or an upload it knows no kind and no digest."""

    image: ListedImage
    result: ImageResult
    """added, copied (to nodes that lacked it), unchanged or removed."""


def add_image(host: Host, request: ImageRequest, options: ChangeOptions) -> ImageChange:
    """Add an image, or complete its copies. Raises UserError, CommandError."""
    request = _complete(request)
    with claim_guests(host, options, details=f"{request.name} from {sources.describe(request.source)}") as frame:
        return _Addition(*frame, request).run()


def _complete(request: ImageRequest) -> ImageRequest:
    """Return the request with a name for the image. Raises UserError."""
    name = request.name or ("" if request.source == sources.STDIN else sources.suggest_name(request.source))
    if not name:
        raise UserError(about(sources.describe(request.source), "the image needs a name (give one with --name)"))
    if not catalog.NAME.fullmatch(name):
        expected = "up to 160 letters, digits, and . _ + -, with a letter or digit first, such as debian-13.iso"
        raise UserError(f'--name: not valid: "{name}" (expected {expected})')
    if request.size < 0:
        raise UserError(f"--size: not valid: {request.size} (expected the number of bytes)")
    return request.replace(name=name)


class _Addition:
    """One run of the command."""

    def __init__(self, operation: Operation, store: GuestStore, request: ImageRequest) -> None:
        self._operation = operation
        self._store = store
        self._host = store.host
        self._request = request
        self._access = store.live.access
        self._label = sources.describe(request.source)
        self._subject = f"{request.name}: {self._label}"
        self._report = store.options.report
        self._known = catalog.read(store.live.records).get(request.name)

    def run(self) -> ImageChange:
        """Check, and add unless this is a dry run."""
        request = self._request
        known = self._known
        answers = self._query_nodes()
        self._store.refuse(
            [f"{node}: cannot get the image: {each.error}" for node, each in answers.items() if each.error]
        )
        is_file = request.source != sources.STDIN and not sources.URL.match(request.source) and self._is_regular()
        image = self._read_file() if is_file and (known or self._operation.is_dry_run) else None
        if sha256 := image.sha256 if image else self._expected_sha256:
            catalog.refuse_other(known, sha256)
        # Who sends an image expects it to be read.
        if known and sha256 and request.source != sources.STDIN and any(each.has(known) for each in answers.values()):
            image = known
        else:
            image = self._receive(answers, image)
        lacking = [node for node, each in answers.items() if each.lacks(image) and not each.error]
        result: ImageResult = "added" if known is None else "copied" if lacking else "unchanged"
        for node in inventory.list_offline(self._store.live.status):
            self._report(f"{image.name}: {node} is offline, and fetches the image when it is back")
        if lacking and self._operation.proceed():
            answers = self._spread(image)
        return ImageChange(image=inventory.describe(image, self._store.live.root, answers), result=result)

    @property
    def _expected_sha256(self) -> str:
        """The digest that the image itself has to have; empty if the request has none."""
        checksum = self._request.checksum
        may_be_packed = self._request.source == sources.STDIN or sources.is_named_packed(self._request.source)
        return checksum.digits if checksum and checksum.algorithm == "sha256" and not may_be_packed else ""

    def _await(self, source: Source) -> downloads.Arrival:
        checksum = self._request.checksum
        return downloads.Arrival(source.chunks, checksum.algorithm if checksum else "sha256")

    def _is_regular(self) -> bool:
        """Tell whether the source is a file that can be read twice."""
        return self._host.exists(self._request.source) and self._host.kind(self._request.source) == "file"

    def _query_nodes(self) -> dict[str, NodeImages]:
        return node_copies.query(self._access, self._store.live.records, self._store.live.list_online())

    def _read_file(self) -> Image:
        """Return the image that the source is, without a copy. Of a compressed one the kind is not known."""
        digest = hashlib.sha256()
        size = 0
        with sources.open_source(self._host, self._request.source) as source:
            arrival = self._await(source)
            for chunk in arrival.unpack(self._subject):
                digest.update(chunk)
                size += len(chunk)
        self._refuse_other_bytes(arrival, self._request.size)
        if arrival.is_packed:
            return Image(name=self._request.name, kind="", size=size, sha256=digest.hexdigest())
        return self._check(self._request.source, size, digest.hexdigest())

    def _receive(self, answers: Mapping[str, NodeImages], read: Image | None) -> Image:
        """Write the image on this node, and list it."""
        host = self._host
        request = self._request
        name = self._request.name
        with sources.open_source(host, request.source) as source:
            size = request.size or source.size
            if self._operation.is_dry_run:
                self._refuse_no_room(answers, size)
                return read or Image(name=name, kind="", size=size, sha256=self._expected_sha256)
            with own_copies.hold(host, name):
                self._refuse_no_room(answers, size)
                self._report(f"{name}: reading {self._label}")
                progress = Progress(host, self._report, f"{name}: reading", size)
                arrival = self._await(source)
                chunks = arrival.unpack(self._subject)
                draft = own_copies.write_draft(host, name, chunks, lambda _count: progress.update(arrival.size))
                self._refuse_other_bytes(arrival, size)
                image = self._check(draft.path, draft.size, draft.sha256)
                catalog.refuse_other(self._known, image.sha256)
                self._refuse_no_room(
                    {node: each for node, each in answers.items() if node != self._access.here}, image.size
                )
                # A download may have taken hours.
                self._store.read()
                image = catalog.read(self._store.live.records).get(name, image)
                catalog.refuse_other(image, draft.sha256)
                self._operation.note_change()
                own_copies.keep(host, draft, image)
                LiveCluster(host).edit(functools.partial(catalog.write, image=image))
        return image

    def _refuse_no_room(self, answers: Mapping[str, NodeImages], size: int) -> None:
        for node, answer in answers.items():
            needs_room = answer.has_libvirt and not answer.error and not (self._known and answer.has(self._known))
            if needs_room and size > answer.room:
                raise own_copies.no_room_error(self._request.name, node, size, answer.room)

    def _refuse_other_bytes(self, arrival: downloads.Arrival, announced: int) -> None:
        """Raise UserError unless what has arrived is what was requested."""
        checksum = self._request.checksum
        if announced not in (0, arrival.size):
            raise UserError(f"{self._subject} has {arrival.size} bytes (expected {announced}; send or fetch it again)")
        if checksum and checksum.digits != arrival.digits:
            found = f"has the {checksum.title} {arrival.digits}"
            raise UserError(f"{self._subject} {found} (expected {checksum.digits}; fetch it again)")

    def _check(self, path: str, size: int, sha256: str) -> Image:
        """Return the image that a file is. Raises UserError if it is not whole, or no image."""
        host = self._host
        request = self._request
        subject = self._subject
        head = host.read_bytes(path, formats.HEAD_BYTES)
        kind = catalog.ISO if formats.is_iso(head) else catalog.DISK
        if kind == catalog.ISO and not request.checksum and size < (whole := formats.parse_iso_size(head)):
            raise UserError(f"{subject} is truncated after {size} of {whole} bytes (fetch it again)")
        if kind == catalog.DISK:
            formats.read_disk_image(host, path, head, subject, expected="qcow2, raw or an ISO image")
        author = self._store.options.author
        return Image(
            name=request.name,
            kind=kind,
            size=size,
            sha256=sha256,
            added_at=author.at,
            added_by=author.name,
            made_for=request.made_for,
        )

    def _spread(self, image: Image) -> dict[str, NodeImages]:
        """Have the online nodes fetch the image; return what they say afterwards."""
        answers = self._query_nodes()
        holders = [node for node, each in answers.items() if each.has(image)]
        lacking = [node for node, each in answers.items() if each.lacks(image)]
        lacking = [node for node in lacking if not (answers[node].error and self._store.options.is_overridden)]
        if lacking:
            self._report(f"{image.name}: copying the image to {', '.join(lacking)}")
        self._operation.remedy = "the same command continues it; a node also fetches what it lacks by itself"
        if errors := node_copies.spread(self._access, image, lacking, holders):
            reasons = "; ".join(f"{node}: {error}" for node, error in errors.items())
            raise CommandError((f"{image.name}:",), f"the image is not on all nodes: {reasons}")
        return {
            node: each.replace(sizes={image.file: image.size}, error="") if node in lacking else each
            for node, each in answers.items()
        }
