"""kvmha incidents: reports of fencings, failed resources, and migrations that were given up.

The node that coordinates the cluster writes them, and gives them to the others.
"""
