"""What each release has stored, recorded in its own simulation; test_stored_formats.py opens it."""
