"""kvmha report: the guests' availability and outages in a period, with backups, comparisons of replicas and drills.

It keeps nothing of its own: it reads the nodes' journals, tasks and drills, the measured outages, and the CIB.
"""
