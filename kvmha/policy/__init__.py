"""Decisions: pure functions from values to values, without I/O and without a clock.

Users import the names that docs/library.md shows. A record that a decision can hold has a tag in decision_tags.
"""
