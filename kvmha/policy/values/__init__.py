"""Times, sizes and counts: as people write them, as messages show them, and their statistics."""
