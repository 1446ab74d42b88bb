"""The frame of a command on a guest."""
