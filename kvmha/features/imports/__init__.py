"""kvmha guest import: read and check the files of a guest of Proxmox or VMware, and copy its disks into a pool.

The parsers of those files are in ``tools.proxmox`` and ``tools.vmware``.
"""
