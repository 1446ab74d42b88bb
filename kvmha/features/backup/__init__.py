"""kvmha backup: make backups of guests, on time or by hand, prove them, and remove old ones.

Their format in the repository is in ``actions.backup_store``; the way back is ``features.restore``.
"""
