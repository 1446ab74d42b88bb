"""Backups as a restic repository has them: which count, how they are stored and read, and the cluster's records.

Backups, restores and the second site share this.
"""
