"""kvmha cluster watch: what a timer of each node keeps in order, such as cut networks, dead moves and failed starts.

``run`` calls one module for each of these. With nothing to do, none writes to the cluster.
"""
