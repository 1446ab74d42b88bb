"""A guest's disks and firmware as a command reaches them: frozen, stopped, overwritten, or on thin volumes.

Backups, snapshots, clones and restores share this.
"""
