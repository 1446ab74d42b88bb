"""Backups and snapshots: when one is due, what it reads, and which ones are kept."""
