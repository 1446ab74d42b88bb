"""Fencing: its devices and levels, their proofs, and which node of a pair survives a split."""
