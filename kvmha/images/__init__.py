"""ISO images and cloud images: the cluster lists them, and each node keeps a copy."""
