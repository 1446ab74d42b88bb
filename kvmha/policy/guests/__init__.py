"""One guest: its identity, state and needs, and the checks before its start."""
