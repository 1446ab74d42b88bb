"""Votes: which part of a split cluster has quorum and may fence, and what the loss of one more node would do."""

from __future__ import annotations

from kvmha.policy.quorum.split import PartVerdict, SplitJudgement, judge_split
from kvmha.policy.quorum.votes import (
    LOWEST,
    QuorumSettings,
    Voter,
    VotingDevice,
)

__all__ = [
    "LOWEST",
    "PartVerdict",
    "QuorumSettings",
    "SplitJudgement",
    "Voter",
    "VotingDevice",
    "judge_split",
]
