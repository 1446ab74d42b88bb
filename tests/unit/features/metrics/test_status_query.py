"""crm_mon is asked again whenever its answer may be another."""

from __future__ import annotations

import pytest

from kvmha.features.metrics.cluster_collectors import StatusQuery
from kvmha.host import CommandFailed
from kvmha.tools.pacemaker import cib, crm_mon
from tests.fakes import FakeHost


@pytest.fixture
def host():
    return FakeHost()


@pytest.mark.parametrize(
    ("version", "seconds", "expected"), [("1", 299, "old"), ("2", 0, "new"), ("1", 301, "new"), ((1, "", ""), 0, "new")]
)
def test_the_answer_is_kept_for_five_minutes_while_the_cib_is_the_same(host, version, seconds, expected):
    query = StatusQuery(host).query
    host.commands.update({cib.VERSION_ARGV: "1", crm_mon.ARGV: "old"})
    query()
    host.commands.update({cib.VERSION_ARGV: version, crm_mon.ARGV: "new"})
    host.sleep(seconds)
    assert query() == expected


def test_a_pacemaker_that_has_stopped_is_noticed_at_once(host):
    query = StatusQuery(host).query
    host.commands.update({cib.VERSION_ARGV: "1", crm_mon.ARGV: "old"})
    query()
    host.commands.update(dict.fromkeys((cib.VERSION_ARGV, crm_mon.ARGV), (crm_mon.DISCONNECTED, "", "")))
    with pytest.raises(CommandFailed):
        query()
