"""Failover: what follows the loss of a node or a server room, how long it takes, and how it went."""
