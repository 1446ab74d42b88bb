"""kvmha guest: create, clone, start, stop, change and remove guests, a module for each verb.

The cluster keeps their definitions; storing a change is in ``actions.guest_config``.
"""
