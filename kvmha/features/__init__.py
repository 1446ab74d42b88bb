"""The work of the verbs: a folder for each family of them.

A feature may call the verbs of another, never its plumbing. What two features need moves down to ``actions``.
"""
