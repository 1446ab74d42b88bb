"""The facts about a cluster's configuration, in one form for a description, for files and for a live cluster.

Invariant: all three are read by the same parsers of corosync.conf and the CIB, so a rule treats them alike.
"""

from __future__ import annotations

from kvmha.cluster.facts.from_description import add_description, facts_from_description
from kvmha.cluster.facts.from_files import facts_from_files
from kvmha.cluster.facts.records import DESCRIPTION, FILES, LIVE, Facts

__all__ = ["DESCRIPTION", "FILES", "LIVE", "Facts", "facts_from_description", "facts_from_files", "add_description"]
