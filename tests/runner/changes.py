"""The real tests that a change touches, for ./dev test --changed and --release."""

from __future__ import annotations

import subprocess

from tests.runner import plans
from tests.runner.marks import list_marked


def list_changes(checkout, revision):
    """Return the files that differ from where HEAD and the revision have parted, committed or not."""
    paths = []
    for words in (
        ("diff", "--name-only", "--no-renames", "--merge-base", revision, "--"),
        ("ls-files", "--others", "--exclude-standard"),
    ):
        paths += run_git(checkout, *words).splitlines()
    return paths


def run_git(checkout, *words):
    """Return what git prints. Raises ValueError with git's words if it fails."""
    argv = ("git", "-c", f"safe.directory={checkout}", *words)
    done = subprocess.run(argv, cwd=checkout, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stderr.strip())
    return done.stdout.strip()


def select_files(changes, files):
    """Return those files of tests that are changed, or whose mark ``covers`` names the folder of a change.

    Of the folders that hold a change only the innermost one counts. A file of real or slow tests without the mark
    covers all of kvmha/.
    """
    covers = list_marked("covers")
    known = {folder for folders in covers.values() for folder in folders}
    changed = {max(filter(path.startswith, known), key=len, default="") for path in changes}
    has_code_changed = any(path.startswith("kvmha/") for path in changes)

    def is_touched(file):
        if file in covers:
            return not changed.isdisjoint(covers[file])
        return has_code_changed and (plans.kind_of(file) != plans.ROOTLESS or file in list_marked("slow"))

    return [file for file in files if file in changes or is_touched(file)]
