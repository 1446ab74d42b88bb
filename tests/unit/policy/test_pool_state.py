"""The level of a pool, and its words."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.policy.disks import pool_state
from kvmha.policy.disks.pool_state import PoolFill, PoolSample, describe_pool, judge_pool
from kvmha.policy.disks.pools import FULL_PERCENT, PoolDisk, PoolUse
from kvmha.policy.values.units import DAY_S
from kvmha.problem import Problem
from kvmha.record import plain
from kvmha.remedy import advise
from kvmha.store.decoding import from_plain

NOW = 1_800_000_000
DISK = PoolDisk(name="web1-vda", id="1", pool="fast", kind="drbd", size=140, guest="web1", target="vda")


def fill(used, *, days=None, metadata=0.0, node="n1", at=NOW):
    use = PoolUse(size=100, used=used, metadata_percent=metadata, node=node)
    return PoolFill(use=use, at=at, is_growth_known=days is not None, full_in_s=days and days * DAY_S)


def sample(*fills, at=NOW, **more):
    return PoolSample(name="fast", kind="drbd", place="vg0/pool", at=at, fills=fills, **more)


HANGS = (Problem(level="unknown", said="n1: no answer"),)


@pytest.mark.parametrize(
    ("measured", "level", "said"),
    [
        (sample(fill(31, days=94.5)), "well", "31 % used, full in 94 days; measured just now"),
        (sample(fill(80)), "well", "80 % used, growth not known yet; measured just now"),
        (sample(fill(31), fill(81, node="n2")), "reduced", "81 % used on n2"),
        (sample(fill(50), fill(31, days=29, node="n2")), "reduced", "31 % used on n2, full in 29 days"),
        (sample(fill(85), fill(9, days=0.25, node="n2")), "bad",
         "9 % used on n2, full in 6 hours: a full pool stops all its guests"),
        (sample(fill(9, metadata=95)), "bad", "95 % of the metadata used on n1: a full pool stops all its guests"),
        (sample(at=0), "unknown", "not measured on this node yet"),
        (sample(fill(31, at=NOW - 1260), at=NOW - 1260), "unknown", "last measured 21 minutes ago"),
        (sample(fill(31, at=NOW + 3600), at=NOW + 3600), "unknown", "measured before the clock was set back"),
        (sample(problems=HANGS), "unknown", "n1: no answer"),
        (sample(fill(96, at=NOW - 300), problems=HANGS), "bad",
         "96 % used on n1: a full pool stops all its guests; n1: no answer; last measured 5 minutes ago"),
    ],
)  # fmt: skip
def test_a_pool_is_well_only_by_a_new_sample_with_room(measured, level, said):
    state = judge_pool(measured, [DISK], now=NOW)
    assert (state.level, describe_pool(state, now=NOW)) == (level, f"fast: {said}")


def test_the_remedy_is_for_what_is_full():
    assert judge_pool(sample(fill(9, metadata=85)), [DISK], now=NOW).remedy.startswith("lvextend --poolmetadatasize")
    assert judge_pool(sample(fill(85, metadata=9)), [DISK.replace(unused_since=1)], now=NOW).remedy == (
        "lvextend --size +SIZE vg0/pool on each of its nodes, or kvmha pool prune NAME --now --confirm NAME for 1 "
        "unused disk"
    )


@pytest.mark.parametrize(
    ("measured", "is_due"),
    [(sample(at=NOW - 240), False), (sample(at=NOW - 300), True), (sample(at=NOW + 1), True),
     (sample(problems=HANGS), True)],
)  # fmt: skip
def test_a_pool_is_measured_every_five_minutes_and_at_once_after_a_problem(measured, is_due):
    assert pool_state.is_due([measured], now=NOW) == is_due


@pytest.mark.parametrize(
    ("hours", "before", "level", "is_due"),
    [(23, "reduced", "reduced", False), (24, "reduced", "reduced", True), (1, "reduced", "bad", True),
     (1, "bad", "bad", False), (1, "bad", "reduced", False)],
)  # fmt: skip
def test_an_alert_is_sent_once_a_day_and_when_it_becomes_bad(hours, before, level, is_due):
    alerted = sample(alerted_at=NOW - hours * 3600, alerted_level=before)
    assert pool_state.is_alert_due(alerted, level, now=NOW) == is_due


def test_the_alert_rules_have_the_limits_of_the_status(checkout):
    rules = (checkout / "packaging/prometheus/alerts.yml").read_text()
    ratios = {float(ratio) for ratio in re.findall(r"kvmha_pool_used_ratio.* >=? ([\d.]+)", rules)}
    times = {int(days) * DAY_S for days in re.findall(r"kvmha_pool_full_in_seconds.* < (\d+) \* 86400", rules)}
    assert ratios == {FULL_PERCENT / 100, pool_state.BAD_PERCENT / 100}
    assert times == {pool_state.REDUCED_WITHIN_S, pool_state.BAD_WITHIN_S}


def test_a_stored_problem_keeps_its_commands():
    problem = Problem(level="reduced", said="n2 has no replica", remedy=advise("kvmha pool repair n2"))
    (remedy,) = from_plain(Problem, json.loads(json.dumps(plain(problem)))).remedies
    assert remedy.words == ("kvmha", "pool", "repair", "n2")
