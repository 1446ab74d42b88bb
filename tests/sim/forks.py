"""Try something in a copy of the world. ``World.store`` needs a world at rest; a fork also has what runs or waits."""

from __future__ import annotations

import os
import pickle
import signal
import traceback
import warnings


def call_in_fork(function):
    """Return what a function returns in a fork of this process, so that nothing changes here."""
    reader, writer = os.pipe()
    with warnings.catch_warnings():
        # The child uses nothing of the thread that pytest-xdist has.
        warnings.simplefilter("ignore", DeprecationWarning)
        pid = os.fork()
    if not pid:
        try:
            with open(writer, "wb") as pipe:
                pickle.dump(_call(function), pipe)
        finally:
            os._exit(0)
    os.close(writer)
    try:
        with open(reader, "rb") as pipe:
            result, error = pickle.load(pipe)
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
    assert not error, error
    return result


def _call(function):
    try:
        return function(), ""
    except BaseException:
        return None, traceback.format_exc()
