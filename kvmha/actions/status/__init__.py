"""What runs where, and whether the cluster is protected: as values, and as a page.

The verdicts are decided in ``policy.protection``.
"""
