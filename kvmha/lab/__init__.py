"""Throw-away clusters on one machine, of containers, User Mode Linux or Vagrant: the work of kvmha lab.

It is the package kvmha-lab, so only its own verbs in ``cli`` import it.
"""
