"""Add an image to the cluster: write it on this node, list it, and have the other nodes fetch it.

Invariant: an image is listed only once a node has all of it.
"""

from __future__ import annotations

import functools
import hashlib
import re
from typing import TYPE_CHECKING, Literal

from kvmha.actions.admission import safety
from kvmha.actions.command_frame.progress import Progress
from kvmha.actions.guest_config.guest_store import claim_guests
from kvmha.actions.images import catalog, formats, inventory, node_copies, own_copies, sources
from kvmha.actions.images.catalog import Image
from kvmha.actions.images.inventory import ListedImage
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools.pacemaker import cib
from kvmha.tools.qemu import qemu_img

if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.actions.command_frame.frame import Operation
    from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore
    from kvmha.actions.images.node_copies import NodeImages
    from kvmha.host import Host

ImageResult = Literal["added", "copied", "unchanged", "removed"]

CHECK_TIMEOUT_S = 600.0


class ImageOrder(Record):
    """An image that is to be added."""

    source: str
    """A file, a URL, or STDIN."""
    name: str = ""
    """By default that of its file."""
    sha256: str = ""
    size: int = 0
    """The bytes that must arrive, where they are known."""
    made_for: str = ""


class ImageChange(Record):
    """What became of an image; in a dry run, what would. Of a download or an upload it knows no kind and no digest."""

    image: ListedImage
    result: ImageResult
    """added, copied (to nodes that lacked it), unchanged or removed."""


def add_image(host: Host, order: ImageOrder, options: ChangeOptions) -> ImageChange:
    """Add an image, or complete its copies. Raises UserError, CommandError."""
    order = _complete(order)
    with claim_guests(host, options, details=f"{order.name} from {sources.describe(order.source)}") as frame:
        return _Addition(*frame, order).run()


def _complete(order: ImageOrder) -> ImageOrder:
    """Return an order with its name. Raises UserError."""
    name = order.name or ("" if order.source == sources.STDIN else sources.suggest_name(order.source))
    if not name:
        raise UserError(about(sources.describe(order.source), "the image needs a name (give one with --name)"))
    if not catalog.NAME.fullmatch(name):
        expected = "up to 160 letters, digits, and . _ + -, with a letter or digit first, such as debian-13.iso"
        raise UserError(f'--name: not valid: "{name}" (expected {expected})')
    if order.sha256 and not re.fullmatch(r"[0-9a-fA-F]{64}", order.sha256):
        raise UserError(f'--sha256: not valid: "{order.sha256}" (expected 64 hex digits, as sha256sum prints them)')
    if order.size < 0:
        raise UserError(f"--size: not valid: {order.size} (expected the number of bytes)")
    return order.replace(name=name, sha256=order.sha256.lower())


class _Addition:
    """One run of the command."""

    def __init__(self, operation: Operation, store: GuestStore, order: ImageOrder) -> None:
        self._operation = operation
        self._store = store
        self._host = store.host
        self._order = order
        self._access = NodeAccess(store.host, safety.own_node(store.host, store.status))
        self._label = sources.describe(order.source)
        self._report = store.options.report
        self._known = catalog.read(store.live.records).get(order.name)

    def run(self) -> ImageChange:
        """Check, and add unless this is a dry run."""
        order = self._order
        known = self._known
        answers = self._query_nodes()
        self._store.refuse(
            [f"{node}: cannot get the image: {each.error}" for node, each in answers.items() if each.error]
        )
        is_file = order.source != sources.STDIN and not sources.URL.match(order.source) and self._is_regular()
        image = self._read_file() if is_file and (known or self._operation.is_dry_run) else None
        if sha256 := image.sha256 if image else order.sha256:
            catalog.refuse_other(known, sha256)
        # Who sends an image expects it to be read.
        if known and sha256 and order.source != sources.STDIN and any(each.has(known) for each in answers.values()):
            image = known
        else:
            image = self._receive(answers, image)
        lacking = [node for node, each in answers.items() if each.lacks(image) and not each.error]
        result: ImageResult = "added" if known is None else "copied" if lacking else "unchanged"
        for node in inventory.list_offline(self._store.status):
            self._report(f"{image.name}: {node} is offline, and fetches the image when it is back")
        if lacking and self._operation.proceed():
            answers = self._spread(image)
        return ImageChange(image=inventory.describe(image, self._store.live.root, answers), result=result)

    def _is_regular(self) -> bool:
        """Tell whether the source is a file that can be read twice."""
        return self._host.exists(self._order.source) and self._host.kind(self._order.source) == "file"

    def _query_nodes(self) -> dict[str, NodeImages]:
        return node_copies.query(self._access, self._store.live.records, safety.list_online(self._store.status))

    def _read_file(self) -> Image:
        """Return the image that the source is, without a copy."""
        digest = hashlib.sha256()
        with sources.open_source(self._host, self._order.source) as source:
            for chunk in source.chunks:
                digest.update(chunk)
        return self._check(self._order.source, source.size, digest.hexdigest(), self._order.size)

    def _receive(self, answers: Mapping[str, NodeImages], read: Image | None) -> Image:
        """Write the image on this node, and list it."""
        host = self._host
        order = self._order
        name = self._order.name
        with sources.open_source(host, order.source) as source:
            size = order.size or source.size
            if self._operation.is_dry_run:
                self._refuse_no_room(answers, size)
                return read or Image(name=name, kind="", size=size, sha256=order.sha256)
            with own_copies.hold(host, name):
                self._refuse_no_room(answers, size)
                self._report(f"{name}: reading {self._label}")
                progress = Progress(host, self._report, f"{name}: reading", size)
                draft = own_copies.write_draft(host, name, source.chunks, progress.add)
                image = self._check(draft.path, draft.size, draft.sha256, size)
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
                cib.apply_edit(host, functools.partial(catalog.write, image=image))
        return image

    def _refuse_no_room(self, answers: Mapping[str, NodeImages], size: int) -> None:
        for node, answer in answers.items():
            needs_room = answer.has_libvirt and not answer.error and not (self._known and answer.has(self._known))
            if needs_room and size > answer.room:
                raise own_copies.no_room_error(self._order.name, node, size, answer.room)

    def _check(self, path: str, size: int, sha256: str, announced: int) -> Image:
        """Return the image that a file is. Raises UserError if it is not what was ordered, not whole, or no image."""
        host = self._host
        order = self._order
        subject = f"{self._order.name}: {self._label}"
        if announced not in (0, size):
            raise UserError(f"{subject} has {size} bytes (expected {announced}; send or fetch it again)")
        if order.sha256 not in ("", sha256):
            raise UserError(f"{subject} has the SHA-256 {sha256} (expected {order.sha256}; fetch it again)")
        head = host.read_bytes(path, formats.HEAD_BYTES)
        kind = catalog.ISO if formats.is_iso(head) else catalog.DISK
        if kind == catalog.ISO and not order.sha256 and size < (whole := formats.parse_iso_size(head)):
            raise UserError(f"{subject} is truncated after {size} of {whole} bytes (fetch it again)")
        if kind == catalog.DISK:
            image_format, _ = formats.read_disk_image(host, path, head, subject, expected="qcow2, raw or an ISO image")
            if image_format == "qcow2" and self._is_corrupt(path):
                raise UserError(f"{subject} is truncated or damaged, as qemu-img check shows (fetch it again)")
        author = self._store.options.author
        return Image(
            name=order.name,
            kind=kind,
            size=size,
            sha256=sha256,
            added_at=author.at,
            added_by=author.name,
            made_for=order.made_for,
        )

    def _is_corrupt(self, path: str) -> bool:
        done = self._host.run(*qemu_img.check_argv(path, "qcow2"), timeout=CHECK_TIMEOUT_S, ok=None)
        return done.rc not in qemu_img.CHECK_PASSED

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
