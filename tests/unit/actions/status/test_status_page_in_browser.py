"""The status page in a real browser, on a telephone and on a desk; the pictures are kept under build/."""

from __future__ import annotations

import pytest

from kvmha.actions.status import status_page
from kvmha.actions.status.status_page import PageContent
from kvmha.policy.cluster.cluster_snapshot import Resource
from kvmha.policy.recovery.recovery_objectives import MeasuredRecovery
from tests import browser
from tests.unit.actions.status.test_status_page import OUTAGE, content
from tests.unit.cluster.downtime.test_drill_store import outcome
from tests.unit.policy.test_protection import NODES, NOW, WEB1, WHOLE

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(browser.why_not() is not None, reason=str(browser.why_not())),
    pytest.mark.covers("kvmha/actions/status/", "kvmha/cluster/html/"),
]

LONG = "a-guest-whose-name-is-longer-than-most-of-them"


def long_one() -> PageContent:
    """A cluster in trouble, with many guests and long names."""
    guests = tuple(WEB1.replace(name=f"{LONG}-{number}", nodes=("n2",)) for number in range(12))
    nodes = (NODES[0].replace(is_standby=True), NODES[1].replace(is_online=False, is_unclean=True), NODES[2])
    address = Resource(name="vip-" + "x" * 60, agent="a", kind="address", nodes=("n3",))
    snapshot = WHOLE.replace(cluster="production-" * 5, nodes=nodes, resources=(*WHOLE.resources, *guests, address))
    outages = tuple(MeasuredRecovery(guest=LONG, seconds=9.0 * n, at=NOW - n, drill="power-cut") for n in range(20))
    return content(snapshot, outages=outages, drills=(outcome(message="it is late, " * 20, result="late"),) * 3)


@pytest.mark.parametrize(
    ("name", "made"),
    [
        pytest.param("well", content(WHOLE.replace(cluster="demo"), outages=(OUTAGE,), drills=(outcome(),)), id="well"),
        pytest.param("trouble", long_one(), id="trouble"),
    ],
)
def test_the_page_fits_a_telephone_and_a_desk(tmp_path, request, name, made):
    folder = request.config.rootpath / "build" / "pages"
    folder.mkdir(parents=True, exist_ok=True)
    browser.look(tmp_path, status_page.format_page(made), folder, f"status-{name}")
