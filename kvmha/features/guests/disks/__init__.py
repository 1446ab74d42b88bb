"""kvmha disk: list, add, grow, move and remove the disks of guests, without a restart.

What each kind of storage does for that is in ``actions.pools``.
"""
