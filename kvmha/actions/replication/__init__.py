"""The replicas of DRBD, for kvmha drbd and other commands: their state, their comparison, and their repair.

What Pacemaker and DRBD start is in ``resources.drbd``.
"""
