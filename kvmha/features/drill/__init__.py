"""kvmha drill: inject a fault, observe the cluster, revert the fault, and compare the recovery with its prediction.

The proof of fencing by a power cycle is here too. The stored results are in ``cluster.downtime``.
"""
