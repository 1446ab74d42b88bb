"""An earlier release of kvmha, built from the history of this checkout."""

from __future__ import annotations

from kvmha.host import Host


def build_release(checkout, commit, folder):
    """Put the files of a commit into an empty folder, and return the package that is built there."""
    script = 'git -C "$1" archive --output="$3/all.tar" "$2" && cd "$3" && tar -xf all.tar && ./dev deb'
    Host().run("sh", "-c", script, "sh", str(checkout), commit, str(folder), timeout=600)
    return next(folder.glob("dist/kvmha_*.deb"))
