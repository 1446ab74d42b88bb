"""kvmha site: replicas from the backups of another cluster, their rehearsal, and the switch in both directions.

The states of a guest between two sites are decided in ``policy.site``.
"""
