"""The frame of a command that changes something: claim, check, plan, do.

Its claims and tasks are here, and the work that an interrupted command has left.
"""
