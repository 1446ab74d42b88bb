"""Bring this node's copies into line with the cluster's list: after it was away, or has joined."""

from __future__ import annotations

import contextlib
import functools

from kvmha.actions.admission import safety
from kvmha.actions.command_frame.progress import Say
from kvmha.actions.images import catalog, inventory, node_copies, own_copies
from kvmha.actions.images.catalog import Image
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes import calls
from kvmha.nodes.calls import Call, CallError, Nothing
from kvmha.nodes.lock import HeldError
from kvmha.remedy import join
from kvmha.store import decision_journal
from kvmha.store.blocks import REMOVED_IMAGES
from kvmha.store.files import IMAGE_FILES
from kvmha.tools.pacemaker.cib import Document, own_properties
from kvmha.tools.systemd import background, systemctl

UNIT = "kvmha-images"
RETRY = "5min"
TIMEOUT_S = 30.0

CATCH_UP = Call("image-catch-up", Nothing, Nothing)
TIDY_UP = Call("image-tidy", Nothing, Nothing)


def start_if_due(host: Host, live: Document, here: str) -> bool:
    """Start the service that catches up, if there is work: a copy takes too long for the watch.

    Tell whether no image is being written, whose command may yet die. Raises CommandError.
    """
    drafts = own_copies.list_drafts(host)
    has_leftovers = _list_removed(host, live, here) or any(own_copies.is_free(host, name) for name in drafts)
    if has_leftovers or _list_lacking(host, live):
        settings = ("Restart=on-failure", f"RestartSec={RETRY}", f"Nice={background.NICENESS}")
        words = (*(f"--property={setting}" for setting in settings), *CATCH_UP.format_command(Nothing()))
        done = host.run(*systemctl.transient_argv(UNIT, *words), timeout=TIMEOUT_S, ok=None)
        # One that is there already reads the list again before it ends.
        if done.rc and "already" not in done.err:
            raise CommandError((f"{UNIT}:",), f"cannot be started: {done.err.strip()}")
    return not drafts


def catch_up(host: Host, say: Say) -> list[str]:
    """Delete the copies of removed images, and fetch those that are missing; return the errors. Raises UserError."""
    errors = list[str]()
    tried = set[str]()
    while True:
        tidy_up(host, say)
        live = LiveCluster(host).require()
        image = next((each for each in _list_lacking(host, live.document) if each.file not in tried), None)
        if image is None:
            return errors
        tried.add(image.file)
        answers = node_copies.query(live.access, live.records, live.list_online())
        try:
            node_copies.fetch(live.access, image, [node for node, each in answers.items() if each.has(image)])
            say(f"{image.name}: this node now has a copy of the image")
        except UserError as error:
            errors.append(str(error))


@CATCH_UP.answered_by
def _answer_catch_up(host: Host, _request: Nothing) -> Nothing:
    if errors := catch_up(host, calls.say):
        raise CallError(join("\n", errors))
    return Nothing()


@TIDY_UP.answered_by
def _answer_tidy_up(host: Host, _request: Nothing) -> Nothing:
    tidy_up(host, functools.partial(decision_journal.log_warning, event="image"))
    return Nothing()


def tidy_up(host: Host, say: Say) -> None:
    """Delete the drafts of dead commands, and the copies of removed images. Raises UserError, CommandError."""
    live = LiveCluster(host)
    safety.refuse_without_majority(live)
    here = live.here
    for name in own_copies.list_drafts(host):
        with contextlib.suppress(HeldError), own_copies.hold(host, name):
            say(f"{name}: deleting the incomplete copy that an interrupted command has left")
    for file in _list_removed(host, live.require().document, here):
        path = f"{IMAGE_FILES.path}/{file}"
        # Who adds an image holds it until it is listed.
        with contextlib.suppress(HeldError), own_copies.hold(host, catalog.name_image(path)):
            if file in _list_removed(host, live.refresh().require().document, here):
                if host.exists(path) and path in inventory.list_unlisted(host, live.records):
                    say(f"{path}: deleting it, as the image was removed")
                    host.remove(path)
                note = functools.partial(own_properties.change_notes, row=REMOVED_IMAGES, node=here, done=[file])
                live.edit(note)


def _list_lacking(host: Host, live: Document) -> list[Image]:
    images = catalog.read(live.records).values()
    own = node_copies.read_own(host, live.records) if images else None
    return [image for image in images if own is not None and own.lacks(image)]


def _list_removed(host: Host, live: Document, here: str) -> list[str]:
    """Return the files that this node is to delete, but those that a guest still has."""
    files = set(filter(catalog.FILE.fullmatch, own_properties.read_notes(live.records, REMOVED_IMAGES, here)))
    unused = files - node_copies.read_own(host, live.records).users.keys() if files else ()
    return [file for file in sorted(unused) if not inventory.list_defined(f"{IMAGE_FILES.path}/{file}", live.root)]
