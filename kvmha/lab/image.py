"""The image that all nodes of all labs stand on: one Debian root per suite, built once and kept.

An image is built in a folder of its own name and gets its real name when it is whole, under a lock. The build runs in
process and mount namespaces that die with us, so that nothing of it goes on after a crash; what it left is removed by
the next build.
"""

from __future__ import annotations

import glob
import os
import re
import shutil
from collections.abc import Callable
from functools import partial

from kvmha.host import CommandTimeout, Host
from kvmha.lab import command_output, image_packages, initramfs
from kvmha.lab.lock import Lock
from kvmha.lab.plan import LabError, cache_folder, state_folder
from kvmha.policy.values.units import GIB
from kvmha.record import Record

Progress = Callable[[str, str], None]

IMAGE_SPACE = 3 * GIB
BUILD_TIMEOUT_S = 1800.0

KERNEL_FILES = ("boot/vmlinuz-*", "usr/lib/modules/*/vmlinuz")
"""Where a package has its kernel: up to Debian 13, and later."""

APT_DATE_OPTIONS = ("Acquire::Check-Valid-Until", "Acquire::Check-Date")


class Image(Record):
    """A Debian root (``root``), the kernel and modules for guests (``guest``), and those for nodes (``uml``)."""

    suite: str
    folder: str

    @property
    def root(self) -> str:
        """The file system of a node."""
        return f"{self.folder}/root"

    @property
    def guest(self) -> str:
        """The folder with the guest's kernel, its modules, and what was made of them."""
        return f"{self.folder}/guest"

    @property
    def uml(self) -> str:
        """The folder with the kernel of nodes on User Mode Linux, linux.uml, and its modules as a layer of a root.

        It is not there for a suite that has no such kernel.
        """
        return f"{self.folder}/uml"


def locate_image(suite: str) -> Image:
    """Return the image of a suite, built or not."""
    return Image(suite=suite, folder=f"{cache_folder()}/{suite}-{image_packages.image_hash(suite)}")


def ensure_image(host: Host, suite: str, progress: Progress) -> Image:
    """Return the image of a suite, after building it if need be. Raises LabError, CommandError."""
    image = locate_image(suite)
    with Lock(
        host,
        f"{cache_folder()}/{suite}.lock",
        timeout_s=BUILD_TIMEOUT_S,
        busy_message=f"another run is building {suite}",
    ):
        if not host.exists(image.folder):
            _build_image(host, image, progress)
    return image


def remove_unfinished_builds(host: Host) -> None:
    """Remove what builds have left that did not end; those at work are left alone."""
    for name in host.list_names(cache_folder()):
        if name.startswith("building-"):
            suite = name[len("building-") :]
            try:
                with Lock(host, f"{cache_folder()}/{suite}.lock", timeout_s=0.0, busy_message=""):
                    shutil.rmtree(f"{cache_folder()}/{name}", ignore_errors=True)
            except LabError:
                continue


def isolated_argv(*argv: str) -> tuple[str, ...]:
    """Return a command that takes its children and its mounts with it, and that dies when the calling process does."""
    return (
        "setpriv",
        "--pdeathsig",
        "KILL",
        "unshare",
        "--mount",
        "--propagation",
        "private",
        "--pid",
        "--fork",
        "--kill-child=KILL",
        "--mount-proc",
        "--",
        *argv,
    )


def disk_space_error(folder: str, needed: int) -> str | None:
    """Tell that the disk that holds, or will hold, ``folder`` has too little space, or return None."""
    while not os.path.exists(folder):
        folder = os.path.dirname(folder)
    status = os.statvfs(folder)
    free = status.f_bavail * status.f_frsize
    if free >= needed:
        return None
    return f"{folder}: only {free / GIB:.1f} GiB free ({needed / GIB:.1f} GiB needed)"


def _build_image(host: Host, image: Image, progress: Progress) -> None:
    require_cache_space(image.folder, IMAGE_SPACE)
    draft = Image(suite=image.suite, folder=f"{cache_folder()}/building-{image.suite}")
    log = f"{cache_folder()}/{image.suite}.log"
    shutil.rmtree(draft.folder, ignore_errors=True)
    os.makedirs(draft.folder)
    try:
        customize = f"{draft.folder}/customize"
        host.write(customize, image_packages.customize_script(image.suite), mode=0o755)
        argv = image_packages.mmdebstrap_argv(draft.suite, draft.root, customize, read_apt_options(host))
        run_build(host, argv, log, partial(progress, "image"), product=f"image ({draft.suite})", builder="mmdebstrap")
        progress("image", "setting up")
        for path, text in image_packages.FILES.items():
            host.write(f"{draft.root}{path}", text)
        _extract_guest_kernel(draft)
        _extract_uml_kernel(draft)
        os.rename(draft.folder, image.folder)
        _remove_old_images(host, image)
    except BaseException:
        shutil.rmtree(draft.folder, ignore_errors=True)
        raise


def _remove_old_images(host: Host, image: Image) -> None:
    """Remove images of the suite that older recipes made, unless nodes of a lab stand on them."""
    grounds = [f"{state_folder()}/{name}/ground.json" for name in host.list_names(state_folder())]
    used = " ".join(host.read(path) for path in grounds if host.exists(path))
    for name in host.list_names(cache_folder()):
        folder = f"{cache_folder()}/{name}"
        if name.startswith(f"{image.suite}-") and folder not in used and folder != image.folder:
            shutil.rmtree(folder)


def require_cache_space(folder: str, needed: int) -> None:
    """Raise LabError if the cache has too little space for a build."""
    if reason := disk_space_error(folder, needed):
        raise LabError(f"{reason}; free some space, or set another folder in KVMHA_LAB_CACHE")


def run_build(
    host: Host, argv: tuple[str, ...], log: str, report: Callable[[str], None], *, product: str, builder: str
) -> None:
    """Run a command that calls mmdebstrap, and report its steps. Raises LabError, which names product and builder."""
    reader = ProgressReader()
    with open(log, "w", encoding="utf-8") as file:

        def each(line: str) -> None:
            file.write(line + "\n")
            if step := reader.read(line):
                report(step)

        try:
            code = command_output.run_by_line(
                host, *isolated_argv(*argv), on_line=each, timeout_s=BUILD_TIMEOUT_S, env=proxies()
            )
        except CommandTimeout as error:
            raise LabError(
                f"the nodes' {product} was not built within {BUILD_TIMEOUT_S:g} s"
                f" (check whether the Debian mirror is slow, then try again; log: {log})"
            ) from error
    if code != 0:
        raise LabError(f"the nodes' {product} was not built: {reader.error or f'{builder} failed'} (log: {log})")


class ProgressReader:
    """Turn the talk of mmdebstrap and apt into a few words for a person."""

    def __init__(self) -> None:
        self.packages = 0
        self.done = 0
        self.error = ""

    def read(self, line: str) -> str:
        """Return what to show after this line, or nothing."""
        installed = re.search(r"(\d+) newly installed", line)
        if installed:
            # apt is called for the essential packages and for the rest, and says each time how many there are.
            self.packages += int(installed[1])
            return f"{self.packages} packages"
        if line.startswith("Setting up "):
            self.done += 1
            name = line.split()[2].partition(":")[0]
            return f"installing {min(self.done, self.packages)}/{self.packages}: {name}"
        if line.startswith(("E: ", "Err:")):
            # The first error is the cause, and the later ones tell what could not go on because of it.
            self.error = self.error or line.partition(":")[2].strip()
        if line.startswith("I: "):
            return line[3:].rstrip(".")
        if line.startswith("Get:"):
            words = line.split()
            return f"downloading {words[4]}" if len(words) > 4 else ""
        return ""


def _extract_guest_kernel(draft: Image) -> None:
    """Keep of the unpacked kernel package what guests need: the kernel and a few modules, numbered as they load."""
    unpacked = f"{draft.root}/var/lib/kvmha/kernel"
    os.makedirs(f"{draft.guest}/modules")
    kernels = [path for pattern in KERNEL_FILES for path in glob.glob(f"{glob.escape(unpacked)}/{pattern}")]
    folder = initramfs.module_folder(unpacked)
    if not kernels or folder is None:
        raise LabError(f"the kernel package of {draft.suite} has no {'folder of modules' if kernels else 'vmlinuz'}")
    shutil.move(kernels[0], f"{draft.guest}/vmlinuz")
    for number, (name, content) in enumerate(initramfs.modules(folder, image_packages.GUEST_MODULES)):
        with open(f"{draft.guest}/modules/{number:02d}-{name}", "wb") as file:
            file.write(content)
    shutil.rmtree(unpacked)


def _extract_uml_kernel(draft: Image) -> None:
    """Move the kernel for nodes and its modules out of the root, which nodes without it share."""
    unpacked = f"{draft.root}/var/lib/kvmha/uml"
    if not os.path.isdir(unpacked):
        return
    layer = f"{draft.uml}/layer/usr/lib"
    os.makedirs(layer)
    shutil.move(f"{unpacked}/usr/bin/linux.uml", f"{draft.uml}/linux.uml")
    shutil.move(f"{unpacked}/usr/lib/uml/modules", f"{layer}/modules")
    shutil.rmtree(unpacked)


def proxies() -> dict[str, str]:
    """Return the variables by which apt learns of a proxy."""
    names = ("http_proxy", "https_proxy", "no_proxy")
    return {name: os.environ[name] for name in names if name in os.environ}


def read_apt_options(host: Host) -> tuple[str, ...]:
    """Return the lines by which this machine's apt accepts old package lists; by default there are none.

    The lists of Debian testing expire after a week, so a frozen mirror needs them. mmdebstrap does not read them.
    """
    if host.which("apt-config") is None:
        return ()
    done = host.run("apt-config", "dump", "--format", '%f "%v";%n', *APT_DATE_OPTIONS, timeout=30.0)
    return tuple(done.out.splitlines())
