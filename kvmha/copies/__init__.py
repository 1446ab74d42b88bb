"""Throw-away copies of guests in a network of their own: for a proof, a try, a rehearsal or an import."""
