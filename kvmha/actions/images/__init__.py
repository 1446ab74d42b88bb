"""ISO images and cloud images: the cluster lists them, and each node keeps a copy.

The disks that guests get from them are in ``pools``.
"""
