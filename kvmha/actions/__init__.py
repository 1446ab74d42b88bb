"""What several features do to the cluster and its guests.

An action may change something, within the frame that a feature has opened. It knows no feature.
"""
