"""The command line: a module for each verb, with its arguments and its printing.

The work of a verb is in ``features``. ``arguments`` has the parsers of verbs whose work takes long to import.
"""
