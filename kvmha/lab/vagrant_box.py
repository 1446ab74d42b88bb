"""The box that machines of Vagrant are made of: built once per suite from Debian packages, and kept.

vagrant/box/build makes it; what it consists of stands in kvmha.lab.image_packages, as for the image of the other nodes.
"""

from __future__ import annotations

import os
import shutil
from functools import partial

from kvmha.host import Host, data_files
from kvmha.lab import image_packages
from kvmha.lab.image import (
    BUILD_TIMEOUT_S,
    Progress,
    require_cache_space,
    run_build,
)
from kvmha.lab.lock import Lock
from kvmha.lab.plan import cache_folder
from kvmha.policy.values.units import GIB
from kvmha.record import Record

BOX_SPACE = 8 * GIB
"""The root, the disk made of it, and the box that it is packed into exist side by side for a moment."""


class VagrantBox(Record):
    """A box: what it is called, the folder of all that was built, and the file that Vagrant adds."""

    suite: str
    folder: str

    @property
    def file(self) -> str:
        """What ``vagrant box add`` takes."""
        return f"{self.folder}/kvmha-{self.suite}.box"

    @property
    def name(self) -> str:
        """What it is called in Vagrant's own store; another recipe makes another box."""
        return f"kvmha-{os.path.basename(self.folder).removeprefix('box-')}"


def locate_box(suite: str) -> VagrantBox:
    """Return the box of a suite, built or not."""
    return VagrantBox(suite=suite, folder=f"{cache_folder()}/box-{suite}-{_recipe_hash(suite)}")


def ensure_box(host: Host, suite: str, progress: Progress) -> VagrantBox:
    """Return the box of a suite, after building it if need be. Raises LabError, CommandError."""
    box = locate_box(suite)
    lock = f"{cache_folder()}/box-{suite}.lock"
    with Lock(host, lock, timeout_s=BUILD_TIMEOUT_S, busy_message=f"another run is building the box of {suite}"):
        if not host.exists(box.folder):
            _build_box(host, box, progress)
    return box


def _build_box(host: Host, box: VagrantBox, progress: Progress) -> None:
    require_cache_space(box.folder, BOX_SPACE)
    draft = f"{cache_folder()}/building-box-{box.suite}"
    log = f"{cache_folder()}/box-{box.suite}.log"
    shutil.rmtree(draft, ignore_errors=True)
    files = f"{draft}/files"
    try:
        for path, text in image_packages.FILES.items():
            host.write(f"{files}{path}", text)
        argv = (
            "sh",
            f"{_build_folder()}/build",
            box.suite,
            f"{draft}/box",
            files,
            *image_packages.box_packages(box.suite),
        )
        run_build(host, argv, log, partial(progress, "box"), product="Vagrant box", builder="its build")
        _remove_old_boxes(host, box)
        os.rename(f"{draft}/box", box.folder)
    finally:
        shutil.rmtree(draft, ignore_errors=True)


def _remove_old_boxes(host: Host, box: VagrantBox) -> None:
    """Remove boxes of the suite that older recipes made; machines that exist have disks of their own."""
    for name in host.list_names(cache_folder()):
        if name.startswith(f"box-{box.suite}-"):
            shutil.rmtree(f"{cache_folder()}/{name}")


def _build_folder() -> str:
    return f"{data_files.find_folder('vagrant')}/box"


def _recipe_hash(suite: str) -> str:
    """Return twelve characters that differ when the box would."""
    import hashlib

    parts = [*image_packages.box_packages(suite), *(f"{path}\n{text}" for path, text in image_packages.FILES.items())]
    for name in sorted(os.listdir(_build_folder())):
        with open(f"{_build_folder()}/{name}", encoding="utf-8") as file:
            parts.append(file.read())
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:12]
