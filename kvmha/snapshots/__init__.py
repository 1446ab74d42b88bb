"""Local snapshots of guests, on thin volumes and within images: make, list, restore and remove them."""
