"""Votes: which part of a split cluster has quorum and may fence, and what the loss of one more node would do."""

from __future__ import annotations

from kvmha.policy.quorum.split import PartVerdict, SplitJudgement, judge_split
from kvmha.policy.quorum.votes import (
    FFSPLIT,
    HIGHEST,
    LMS,
    LOWEST,
    Part,
    QuorumRules,
    QuorumSettings,
    Voter,
    VotingDevice,
    apply_last_man_standing,
    choose_part_for_device,
    effective_rules,
    part_after_boot,
    recalculate_quorum,
    votes_of_device,
    whole_cluster,
)

__all__ = [
    "FFSPLIT",
    "HIGHEST",
    "LMS",
    "LOWEST",
    "Part",
    "PartVerdict",
    "QuorumRules",
    "QuorumSettings",
    "SplitJudgement",
    "Voter",
    "VotingDevice",
    "apply_last_man_standing",
    "choose_part_for_device",
    "effective_rules",
    "judge_split",
    "part_after_boot",
    "recalculate_quorum",
    "votes_of_device",
    "whole_cluster",
]
