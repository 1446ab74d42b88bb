"""The stop of a guest, and what is saved at it."""
