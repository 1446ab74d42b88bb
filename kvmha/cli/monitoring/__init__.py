"""The verbs that show what is, and what has happened."""
