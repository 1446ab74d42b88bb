"""The report of an update as a page: what it says, and that it fits in a real browser."""

from __future__ import annotations

import pytest

from kvmha.features.update.report_page import render_html
from kvmha.policy.maintenance import update_run
from kvmha.policy.maintenance.package_updates import PackageUpdate
from kvmha.policy.maintenance.update_run import NodeUpdate, UpdateRun
from tests import browser

pytestmark = pytest.mark.covers("kvmha/cluster/html/", "kvmha/features/update/")

UPDATES = tuple(
    PackageUpdate(name=f"a-library-with-a-long-name-{number}", version=f"2:1.{number}+dfsg-7~deb12u3", installed="1.0")
    for number in range(40)
)
DONE = NodeUpdate(
    node="n2", phase=update_run.DONE, updates=UPDATES, needs_reboot=True, expected_s=70, began_at=1000.0,
    ended_at=1100.0, pauses={"web1": 0.31, "vip<1>": 1.2},
)  # fmt: skip
FINISHED = UpdateRun(
    began_at=990.0, runner="n1", state=update_run.FINISHED, nodes=(DONE, NodeUpdate(node="n3", phase=update_run.DONE))
)
STOPPED = FINISHED.replace(
    state=update_run.STOPPED, said="n3: postfix could not be installed or configured, " * 3,
    nodes=(DONE, NodeUpdate(node="n3", phase=update_run.INSTALLING, updates=UPDATES, began_at=1100.0)),
)  # fmt: skip


def test_it_has_packages_times_and_pauses():
    page = render_html(FINISHED, 5000.0)
    for text in ("done in 1 min 40 s, 40 packages, rebooted", "longest pause of a client: vip&lt;1&gt;", "2 of 2"):
        assert text in page
    assert "postfix could not be installed" in render_html(STOPPED, 1200.0)


@pytest.mark.slow
@pytest.mark.skipif(browser.why_not() is not None, reason=str(browser.why_not()))
@pytest.mark.parametrize("run", [FINISHED, STOPPED], ids=lambda run: run.state)
def test_it_fits_a_telephone_and_a_desk(tmp_path, request, run):
    folder = request.config.rootpath / "build" / "pages"
    folder.mkdir(parents=True, exist_ok=True)
    browser.look(tmp_path, render_html(run, 1200.0), folder, f"update-{run.state}")
