"""How long guests really were away: the records of drills, and the history of outages.

Predictions are compared with these.
"""
