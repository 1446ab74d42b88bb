"""A node's addresses, links and bridges, and which guests' networks are cut."""
