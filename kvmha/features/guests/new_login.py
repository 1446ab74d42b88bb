"""Give a stopped guest another login or address. Its cloud-init sets them at the next start, and switches itself off.

The seed is stored in the guest's own files, so it holds on whichever node the guest starts. To cloud-init that is a
new instance; of all that it would do for one, a system that has run before gets only the login and the address.
"""

from __future__ import annotations

import contextlib
import functools
import uuid
from collections.abc import Iterable, Iterator, Sequence

import yaml

from kvmha.actions.command_frame import unfinished
from kvmha.actions.guest_config import change
from kvmha.actions.guest_config.guest_fields import split_arguments
from kvmha.actions.guest_config.guest_store import ChangeOptions, claim_guests
from kvmha.actions.guest_config.machine_fields import OF_LOGIN
from kvmha.actions.guest_data import overwritten_disks
from kvmha.errors import UserError
from kvmha.features.guests.seed import Seed, format_settings
from kvmha.host import CommandMissing, Host
from kvmha.policy.cluster import unfinished_work
from kvmha.remedy import about, advise, with_remedy
from kvmha.storage import layers
from kvmha.tools.domain.disks import Disk, parse_hard_disks
from kvmha.tools.guest_images import guest_cloud_init, guestfs
from kvmha.tools.guest_images.guest_cloud_init import CloudInit
from kvmha.tools.qemu import qemu_nbd

SWITCH_OFF = {"runcmd": [["rm", "-r", guest_cloud_init.SEED], ["touch", guest_cloud_init.OFF]]}

KEEP_SYSTEM = {
    "preserve_hostname": True,
    "ssh_deletekeys": False,
    "cloud_config_modules": ["runcmd"],
    "cloud_final_modules": ["scripts-user"],
}
"""Other modules would write the sources of packages again, or the locale."""

LOGIN_MODULES = ["users-groups", "ssh", "set-passwords"]

KEEP_NETWORK = "config: disabled\n"


def set_login(host: Host, name: str, assignments: Sequence[str], options: ChangeOptions) -> None:
    """Store a login or addresses for a guest's next start. Raises UserError, CommandError."""
    values, _others = split_arguments(name, assignments, OF_LOGIN)
    seed = Seed(host, name, values, options.report)
    with claim_guests(host, options, name, details=" ".join(values)) as (operation, store):
        xml = change.read_kept_text(store.live.document, name)
        seed.refuse_no_interface(xml)
        for work in unfinished.find(store.live.document, [name]):
            if work.kind != unfinished_work.LOGIN:
                raise UserError(unfinished_work.describe(work))
        written = {target: 0 for target, disk in parse_hard_disks(xml).items() if disk.is_written}
        disks = overwritten_disks.find_guest_disks(host, name, written)
        _refuse_without_libguestfs(name)
        if not operation.proceed():
            options.report(f"{name}: would get {', '.join(values)} at its next start, if it has cloud-init")
            return
        options.report(f"{name}: writing to its disks")
        has_address = "address" in values
        make_seed = functools.partial(make_files, name, xml, seed, has_address=has_address)
        with (
            overwritten_disks.hold_for_login(host, operation, name, disks),
            serve_for_writing(host, (disk.disk for disk in disks)) as sockets,
        ):
            if obstacle := guest_cloud_init.store_seed(sockets, make_seed, has_address=has_address):
                raise UserError(about(name, f"takes no login or address: {obstacle} (set them in the guest)"))
    options.report(
        with_remedy(f"{name}: gets {', '.join(values)} at its next start", advise(f"kvmha guest start {name}"))
    )


def _refuse_without_libguestfs(name: str) -> None:
    try:
        guestfs.import_binding()
    except CommandMissing:
        raise UserError(about(name, f"to change its files, this node needs {guestfs.PACKAGE}")) from None


@contextlib.contextmanager
def serve_for_writing(host: Host, disks: Iterable[Disk]) -> Iterator[list[str]]:
    """Give a socket of NBD for each disk of a guest that does not run. Raises CommandError."""
    with contextlib.ExitStack() as stack:
        sockets = []
        for disk in disks:
            access = stack.enter_context(layers.reach(host, disk, write=True))
            sockets.append(stack.enter_context(qemu_nbd.serve_for_writing(host, access)))
        yield sockets


def make_files(name: str, xml: str, seed: Seed, found: CloudInit, *, has_address: bool) -> dict[str, str]:
    """Return the files of the seed by name. What an earlier command has left for the same start stays."""
    login = seed.make_settings(found.user if found.has_run else None)
    settings = found.waiting_settings
    if "user" in login:
        # Or root would get the key of another user.
        settings.pop("disable_root", None)
    settings.update({**login, **SWITCH_OFF})
    meta_data = {"instance-id": str(uuid.uuid4())}
    if found.has_run:
        # A new password does not open ssh for passwords.
        settings.pop("ssh_pwauth", None)
        settings.update(KEEP_SYSTEM, cloud_init_modules=LOGIN_MODULES if "user" in settings else [])
    else:
        # cloud-init applies this before it reads preserve_hostname in the user-data.
        meta_data["local-hostname"] = name
    files = {"meta-data": yaml.safe_dump(meta_data), "user-data": format_settings(settings)}
    if has_address:
        files.update(seed.list_network_files(xml))
    elif "network-config" in found.waiting:
        files["network-config"] = found.waiting["network-config"]
    elif found.has_run and not found.waiting:
        files["network-config"] = KEEP_NETWORK
    return files
