"""kvmha update: update the nodes of a cluster one after the other, while the guests keep running.

It drains a node by the verbs of ``features.migration``.
"""
