"""kvmha guest: create, clone, start, stop, change and remove guests, a module for each verb.

The cluster keeps their definitions; storing a change is in ``actions.guest_config``.
"""

FOLDER = "/var/lib/kvmha/guests"
"""Where this node keeps definitions that the cluster does not have, and notes about unfinished guests."""
