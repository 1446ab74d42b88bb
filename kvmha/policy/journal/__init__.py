"""The decisions that the journal records: their kinds, and the tags of their records."""
