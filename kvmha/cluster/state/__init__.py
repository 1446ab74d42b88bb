"""The state of the running cluster and of its hosts, gathered by the tools into the values that ``policy`` judges.

``live`` is the one way to the cluster itself. What the configuration says, running or not, is in ``cluster.facts``.
"""
