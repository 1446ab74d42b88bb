"""Decisions: pure functions from values to values, without I/O and without a clock.

Users import this library, and stored decisions name its records. So no name here ever goes away.
"""

import sys

# Agents run without Python's site module, and import by today's names only.
if not sys.flags.no_site:
    from kvmha.policy import old_names

    old_names.install()
