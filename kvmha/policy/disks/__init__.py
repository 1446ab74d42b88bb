"""Pools and their disks: what a new one gets, how full a pool is, and when a disk may be deleted."""
