"""Live migration: both its ends, its control, and the checks and counts after it."""
