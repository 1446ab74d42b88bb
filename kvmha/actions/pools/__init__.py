"""Pools: where the disks of guests are made, grown, copied and deleted.

``storage`` says what each kind of pool does; DRBD, a shared folder and Ceph have a module each.
"""
