"""A change of a guest in the cluster's configuration: its fields, its plan, its checks, and the earlier definitions."""
