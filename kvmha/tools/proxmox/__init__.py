"""Proxmox VE: the configuration of a guest, and the commands of its host."""
