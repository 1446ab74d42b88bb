"""What Pacemaker's own scheduler makes of the wish that a guest goes to another node, and of its end."""

from __future__ import annotations

import pytest

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.features.migration import placement_check
from kvmha.features.migration.context import MigrationContext
from kvmha.host import OUTPUT_LIMIT, Completed, Host
from kvmha.policy.migration_preflight import SchedulerPlacement
from kvmha.tools.pacemaker import cib, crm_mon
from tests.contract.test_held_guests import HISTORY, cluster, operation

pytestmark = pytest.mark.pacemaker_tools

SHOWN = """\
<pacemaker-result><summary><current_dc present="true" with_quorum="true"/></summary><nodes>
<node name="n1" online="true"/><node name="n2" online="true"/></nodes><resources>
<resource id="web1" resource_agent="ocf:kvmha:VirtualDomain" role="Started" active="true"><node name="n1"/></resource>
</resources></pacemaker-result>"""


class ScriptedNode(Host):
    """A machine with the real scheduler, and a cluster that is written down."""

    def __init__(self, text):
        super().__init__()
        self.text = text

    def run(self, *argv, **options):
        told = {cib.query_argv(): self.text, crm_mon.ARGV: SHOWN}
        return Completed(argv=argv, rc=0, out=told[argv], err="") if argv in told else super().run(*argv, **options)

    def read_bytes(self, path, limit=OUTPUT_LIMIT):
        # The resource has no path: a parameter that names the guest would be one that Pacemaker has not seen yet.
        return super().read_bytes(path, limit) if path else b"<domain type='kvm'><name>web1</name></domain>"


def foretold(*, constraints="", meta="", others="", at="n2"):
    host = ScriptedNode(
        cluster(is_given_up=False, is_standby=False)
        .replace("<constraints/>", f"<constraints>{constraints}</constraints>")
        .replace("</resources>", f"{others}</resources>")
        .replace(BESIDE[at], f"{RUNS.format(at) if others else ''}{BESIDE[at]}", 1)
        .replace('<meta_attributes id="m">', f'<meta_attributes id="m">{meta}')
    )
    if host.which("crm_simulate") is None:
        pytest.skip("not installed: crm_simulate (apt install pacemaker-cli-utils)")
    sight = MigrationContext(host)
    return placement_check.predict_placement(sight, GuestResource(sight, "web1"), "n2")


DB = '<primitive id="db" class="ocf" provider="pacemaker" type="Dummy"/>'
RUNS = HISTORY.format("db", "ocf", "Dummy", ' provider="pacemaker"', operation("start", "{0}", 6, rsc="db"))
BESIDE = {"n1": '<lrm_resource id="web1"', "n2": '<lrm_resource id="fence"'}
BEFORE_IT = (
    '<rsc_colocation id="c" rsc="db" with-rsc="web1" score="INFINITY"/><rsc_order id="b" first="db" then="web1"/>'
)
APART = '<rsc_colocation id="c" rsc="web1" with-rsc="db" score="-INFINITY"/>'


def prefers(score):
    return f'<rsc_location id="p" rsc="web1" node="n1" score="{score}"/>'


def sticks(score):
    return f'<nvpair id="m-s" name="resource-stickiness" value="{score}"/>'


STAYS = SchedulerPlacement(asked=("n1",), later=("n1",))
ARRIVES = SchedulerPlacement(asked=("n2",), how="migrate", later=("n2",))


@pytest.mark.parametrize(
    ("given", "wanted"),
    [
        pytest.param({}, ARRIVES, id="nothing-speaks-against-it"),
        pytest.param({"meta": sticks("INFINITY")}, ARRIVES, id="it-sticks-to-its-node"),
        pytest.param({"meta": sticks("1000000")}, ARRIVES, id="by-the-same-in-digits"),
        pytest.param(
            {"constraints": prefers("INFINITY")},
            STAYS.replace(held_by="p"),
            id="a-move-by-hand-has-left-this",
        ),
        pytest.param({"constraints": prefers("100")}, ARRIVES.replace(later=("n1",)), id="it-likes-its-node"),
        pytest.param(
            {"constraints": prefers("100"), "meta": sticks("200")}, ARRIVES, id="it-would-rather-not-move-again"
        ),
        pytest.param(
            {"constraints": prefers("INFINITY").replace("web1", "db").replace("n1", "n2") + APART, "others": DB},
            ARRIVES.replace(later=("n1",), also=("move db",)),
            id="what-it-must-not-meet-makes-room-and-comes-back",
        ),
        pytest.param(
            {"constraints": BEFORE_IT, "others": DB, "at": "n1"},
            ARRIVES.replace(how="move", also=("move db",)),
            id="what-it-is-ordered-after-goes-with-it",
        ),
    ],
)
def test_where_the_cluster_would_have_it(given, wanted):
    assert foretold(**given) == wanted
