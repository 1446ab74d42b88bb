"""DRBD: a replica's health, its promotion, what is done about a lost peer, and split brain."""
