"""No message and no page sends people to another tool to start, stop, restart or clean up a guest."""

from __future__ import annotations

import re

OTHER_TOOL = re.compile(
    r"(?:pcs|crm) resource (?:enable|disable|start|stop|restart|cleanup|refresh)"
    r"|crm_resource (?:--restart|--cleanup|--refresh|-C)|resource meta \S+ target-role"
)

# Each of these is about another kind of resource or a host without the command kvmha, or says what not to do.
ALLOWED = {
    "kvmha/alert/pacemaker_alert.py": 1,
    "kvmha/cluster/check/properties.py": 1,
    "kvmha/features/apply/drbd_addresses.py": 1,
    "kvmha/policy/protection/resource_points.py": 1,
    "docs/agents-alone.md": 1,
    "docs/troubleshooting.md": 3,
}


def test_guests_have_verbs_of_their_own(checkout):
    paths = [*(checkout / "kvmha").rglob("*.py"), *(checkout / "docs").glob("*.md"), checkout / "README.md"]
    counts = {str(path.relative_to(checkout)): len(OTHER_TOOL.findall(path.read_text())) for path in paths}
    assert {path: count for path, count in counts.items() if count} == ALLOWED
