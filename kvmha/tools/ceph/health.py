"""What Ceph says of its own health (ceph(8))."""

from __future__ import annotations

from kvmha.tools.ceph import cluster

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Completed, Host

OK = "HEALTH_OK"
WARNING = "HEALTH_WARN"

LIST_POOLS = ("osd", "pool", "ls", "detail", "--format=json")


def query_health(host: Host, user: str) -> tuple[str, tuple[str, ...]]:
    """Return Ceph's word for its health, and its findings without those that were muted. Raises CommandError."""
    health = cluster.parse_json(cluster.run_as(host, user, "ceph", "health", "--format=json"))
    checks = sorted(health["checks"].values(), key=lambda check: check["severity"] == WARNING)
    return health["status"], tuple(check["summary"]["message"] for check in checks if not check.get("muted"))


def parse_full_pools(done: Completed) -> set[str]:
    """Return the pools whose writes wait, for a quota or a full OSD, from LIST_POOLS. Raises CommandError."""
    return {pool["pool_name"] for pool in cluster.parse_json(done) if "full" in pool["flags_names"].split(",")}
