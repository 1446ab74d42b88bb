"""The cluster as values: its description, its state, the checks, and questions to the scheduler.

These modules read and judge. What changes guests and their data is in ``actions`` and ``features``.
"""
