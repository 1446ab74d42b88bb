"""Remove an image from the cluster. A node that is away removes its copy when it is back."""

from __future__ import annotations

from collections.abc import Sequence

from kvmha.actions.admission import safety
from kvmha.actions.guest_config.guest_store import ChangeOptions, claim_guests
from kvmha.actions.images import catalog, inventory, node_copies
from kvmha.actions.images.add import ImageChange
from kvmha.actions.images.catch_up import TIDY_UP
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.nodes.calls import Nothing
from kvmha.remedy import about, advise
from kvmha.tools.pacemaker.cib import Element

REMOVED = "the image is removed; each node deletes its copy by itself"


def remove_image(host: Host, name: str, options: ChangeOptions) -> ImageChange:
    """Remove an image that no guest has. Raises UserError, CommandError."""
    with claim_guests(host, options, details=name, remedy=REMOVED) as (operation, store):
        live = store.live
        access = live.access
        image = catalog.find(live.records, name)
        answers = node_copies.query(access, live.records, live.list_online())
        listed = inventory.describe(image, live.root, answers)
        _refuse_used(name, listed.guests)
        unknown = {node: each.error for node, each in answers.items() if each.error}
        store.refuse([f"{name}: cannot tell whether a guest on {node} uses it: {why}" for node, why in unknown.items()])

        def edit(root: Element) -> None:
            # A colleague may have put it into a drive since.
            _refuse_used(name, inventory.list_defined(image.path, root))
            catalog.remove(root, image, [*answers, *inventory.list_offline(live.status)])

        if operation.proceed(by_transaction=True):
            live.edit(edit)
            # The record of a node that is cut off would come back, without a copy.
            safety.confirm_majority(host)
            for node in (node for node in answers if node not in unknown):
                try:
                    TIDY_UP.call(access, node, Nothing(), timeout=node_copies.ASK_TIMEOUT_S)
                except CommandError as error:
                    options.warn(f"{name}: removed, but {node} will delete its copy only later: {error}")
        return ImageChange(image=listed, result="removed")


def _refuse_used(name: str, guests: Sequence[str]) -> None:
    if guests:
        remedy = "eject it first: " + advise(f"kvmha guest cdrom {guests[0]} --eject")
        raise UserError(about(name, f"the image is in a drive of {', '.join(guests)}"), remedy)
