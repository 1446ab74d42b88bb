"""Faults that a node injects on itself: a module for each family, and ``node_fault`` to inject and revert them."""
