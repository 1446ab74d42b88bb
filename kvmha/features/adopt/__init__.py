"""kvmha adopt: replace the shell agents by kvmha's while their resources run, and back.

The translation of parameters is here, and the list of differences between the agents.
"""
