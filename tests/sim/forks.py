"""Try something in a copy of the world. ``World.store`` needs a world at rest; a fork also has what runs or waits."""

from __future__ import annotations

import contextlib
import gc
import os
import pickle
import signal
import traceback
import warnings


def call_in_fork(function):
    """Return what a function returns in a fork of this process, so that nothing changes here."""
    with keep_fork(function) as call:
        return call()


def _call(function):
    try:
        return function(), ""
    except BaseException:
        return None, traceback.format_exc()


@contextlib.contextmanager
def keep_fork(function):
    """Fork now, and yield what calls the function there, once: it finds all as it was before the block."""
    (requests, requester), (reader, writer) = os.pipe(), os.pipe()
    pid = _fork()
    if not pid:
        try:
            # The collector would write to each inherited object, and so have its page copied.
            gc.freeze()
            os.close(requester)
            with open(requests, "rb") as pipe:
                arguments = pickle.load(pipe)
            with open(writer, "wb") as pipe:
                pickle.dump(_call(lambda: function(*arguments)), pipe)
        finally:
            os._exit(0)
    os.close(requests)
    os.close(writer)

    def call(*arguments):
        os.write(requester, pickle.dumps(arguments))
        result, error = pickle.load(answers)
        assert not error, error
        return result

    try:
        with open(reader, "rb") as answers:
            yield call
    finally:
        os.close(requester)
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def _fork():
    with warnings.catch_warnings():
        # The child uses nothing of the thread that pytest-xdist has.
        warnings.simplefilter("ignore", DeprecationWarning)
        return os.fork()
