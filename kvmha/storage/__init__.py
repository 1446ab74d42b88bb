"""Guests' disks as this node reaches them: their paths, the locks of their servers, and who may open them.

Agents use this folder. Making and deleting disks is in ``actions.pools``, backups in ``actions.backup_store``.
"""
