"""A model of Pacemaker's scheduler, to judge the answers of crm_simulate, which kvmha asks."""

from __future__ import annotations

from tests.scheduler_model.scheduler import Expectation, check_invariants, foresee

__all__ = ["Expectation", "check_invariants", "foresee"]
