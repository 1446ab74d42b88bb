"""kvmha cluster setup, apply, diff and describe, and kvmha node: make a cluster match its description.

Reading and rendering cluster.yaml is in ``cluster.description``.
"""
