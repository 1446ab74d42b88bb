"""Throw-away copies of guests in a network of their own: for a proof, a try, a rehearsal or an import.

Such a copy runs beside its guest, and outside the cluster.
"""
