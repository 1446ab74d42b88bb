"""Planned work on the whole cluster: updates, a shutdown, and the start after it."""
