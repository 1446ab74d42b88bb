"""Guests from Proxmox and VMware: their files are read and checked, and their disks copied into a pool."""
