"""kvmha cluster shutdown and start: the whole cluster off in order, and a cold start.

A node that is switched on again after its fencing is in ``alert.power_on``.
"""
