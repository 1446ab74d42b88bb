"""The start of a guest: its checks, what it needs on the node, and its waits."""
