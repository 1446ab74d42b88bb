"""A guest's disks in the agent: DRBD's roles, overlays, and disks that have moved."""
