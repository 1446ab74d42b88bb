"""Whether a guest or a change may enter the cluster: its definition, conflicts with others, and what nodes lack.

These modules only judge; ``guest_config`` stores the change.
"""
