"""Drills: what must hold before a fault is made, and the verdict after it."""
