"""The state of the running cluster and of its hosts, gathered by the tools into the values that ``policy`` judges.

What the configuration says, running or not, is in ``cluster.facts``.
"""
