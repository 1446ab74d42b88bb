"""cluster.yaml: read it, validate it, and render the files and the configuration that it asks for.

``fields`` names each field. Changing a running cluster is in ``features.apply``.
"""
