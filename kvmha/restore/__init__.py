"""Guests from backups: a second one in this cluster, all of them in a new cluster, or copies to try something on."""
