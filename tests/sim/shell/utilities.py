"""The utilities that scripts call, by their names. They run within the shell, so only what they write is a step."""

from __future__ import annotations

import contextlib

from tests.sim.shell import file_utilities, text_utilities

UTILITIES = {
    **{
        name.removeprefix("run_"): function
        for module in (file_utilities, text_utilities)
        for name, function in vars(module).items()
        if name.startswith("run_")
    },
    ":": text_utilities.run_true,
    "[": file_utilities.run_test,
}
"""Each returns its exit code, or what it prints, or nothing."""


def run(call):
    """Run a utility, and return its exit code."""
    try:
        result = UTILITIES[call.argv[0]](call)
        if isinstance(result, str):
            call.output.write(result)
            return 0
    except OSError as error:
        with contextlib.suppress(OSError):
            call.errors.write(f"{call.argv[0]}: {error.filename}: {error.strerror}\n")
        return 1
    return result or 0
