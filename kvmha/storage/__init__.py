"""Guests' disks as this node reaches them: their paths, the locks of their servers, and who may open them."""
