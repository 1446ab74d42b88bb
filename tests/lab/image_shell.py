"""A shell in the files of a node that does not run, without a network."""

from __future__ import annotations

from kvmha.host import Host
from kvmha.lab import image

ENTER = """\
set -e
cd "$(mktemp --directory --tmpdir="$1")"
mkdir upper work root
mount -t overlay overlay -o "lowerdir=$0,upperdir=upper,workdir=work" root
mount -t proc proc root/proc
unshare --net chroot root sh -exc "$2"
"""


def run_script(layers, folder, script):
    """Return what a script prints, and assert that it succeeds. What it changes goes below the folder."""
    done = Host().run(*image.isolated_argv("sh", "-c", ENTER, layers, str(folder), script), timeout=900, ok=None)
    assert done.rc == 0, done.out + done.err
    return done.out
