"""What a node of the home makes of a standby that gives no answer, and what the metrics say of both sites."""

from __future__ import annotations

import pytest

from kvmha.features.metrics import site_collector
from kvmha.features.metrics.samples import Samples
from kvmha.features.site import watch
from kvmha.policy.sites import site_messages as messages
from kvmha.policy.sites import site_status
from kvmha.policy.sites.site import Replica, SiteSettings, SiteState
from kvmha.policy.sites.site_messages import Reply
from kvmha.policy.sites.site_switch import Absence
from kvmha.store.files import SITE_WATCH
from tests.fakes import FakeHost
from tests.unit.features.site.test_link import OFF, script

AT_HOME = SiteSettings(standby="lyon", password_file="/key")

OLDER_FILE = '{"format":1,"home":"demo","standby":"lyon","hosts":["b1"]}'
"""As a release without the times has written it."""


def look(host, result):
    """Return the errors of a look, and the status after it."""
    script(host, "b1", result, messages.TAKEN_GUESTS, "demo", "lyon")
    errors = watch.watch_at_boot(host, print, is_dry_run=False).errors
    return errors, site_status.judge_home(AT_HOME, (), (), now=host.wall_clock(), watch=watch.read_watch(host))


def read_metric(status, name):
    samples = Samples()
    site_collector.add_site(status, samples, now=status.at)
    return samples.values[name]


@pytest.fixture
def host():
    host = FakeHost()
    host.write(SITE_WATCH.path, OLDER_FILE)
    host.wall_clock = lambda: 1e9
    return host


@pytest.mark.parametrize(
    "result",
    [
        (255, "", "root@b1: Permission denied (publickey).\r\n"),
        (255, "", "Host key verification failed.\r\n"),
        (255, "", "ssh: Could not resolve hostname b1: Name or service not known\r\n"),
        (127, "", "bash: kvmha: command not found\n"),
        Reply(error="b1: is not the standby site of any cluster", is_refused=True),
    ],
)
def test_a_refusal_is_an_error_and_not_well_until_an_answer_comes(host, result):
    (error,), status = look(host, result)
    assert (status.level, status.problems) == ("reduced", (error,))
    assert read_metric(status, "kvmha_site_unanswered") == {("lyon",): True}
    errors, status = look(host, Reply(site="lyon"))
    assert (errors, status.level, status.answer_age_s) == ((), "well", 0.0)


def test_a_standby_that_has_never_answered_counts_from_the_first_question(host):
    assert look(host, OFF)[1].level == "well"
    host.wall_clock = lambda: 1e9 + site_status.SILENT_S + 1
    errors, status = look(host, OFF)
    assert (errors, status.level) == ((), "reduced")


def test_a_double_run_is_in_the_metrics_of_both_sites():
    at_home = site_status.judge_home(AT_HOME, (), ["web1"], now=1e9, absences=[Absence(guest="web1", is_twice=True)])
    state = SiteState(replicas={"web1": Replica(guest="web1", uuid="u", state="taken", is_twice=True)})
    at_standby = site_status.judge_standby(SiteSettings(of="demo", password_file="/key"), state, now=1e9)
    for status in (at_home, at_standby):
        assert (status.level, read_metric(status, "kvmha_site_guest_twice")) == ("bad", {("web1",): 1})
