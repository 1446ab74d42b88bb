"""kvmha snapshot: make, list, restore and remove local snapshots, on thin volumes and within images.

Snapshots that backups need too are made in ``actions.guest_data``.
"""
