"""The seed that chooses CI's share of the tests, and the crash points of the simulation."""

SEED = 9
"""Add one with each issue, and run .ci/run before you push: CI then repeats what you ran."""
