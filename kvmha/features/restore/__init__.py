"""Guests from backups: in place, as a second guest, into a new cluster, as files, or as copies to try something on.

Reading a repository is in ``actions.backup_store``.
"""
