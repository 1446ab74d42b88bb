"""What an event would lead to: Pacemaker's plan after it, the quorum after a split, and the survivor of a pair.

The scheduler is asked; what it does not know is added here.
"""
