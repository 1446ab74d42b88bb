"""A change of a guest in the cluster's configuration: its fields, its plan, and the earlier definitions.

Each change passes ``admission``, and is stored in one transaction.
"""
