"""crm_resource: a resource's utilization attributes."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host


def set_utilization(host: Host, resource: str, name: str, value: int, timeout: float) -> bool:
    """Set a utilization attribute unless it has that value already; tell whether it was set. Raises CommandError.

    Every write of the configuration has the scheduler plan again, and needs quorum.
    """
    argv = ("crm_resource", "--quiet", "--resource", resource, "--utilization")
    # An attribute that is not there is 0 with a sentence instead of a value in Pacemaker 2.1, and 105 in others; what
    # is not the value is set, and a resource that is not there then fails.
    current = host.run(*argv, "--get-parameter", name, timeout=timeout, ok=None)
    if current.rc == 0 and current.out.strip() == str(value):
        return False
    host.run(*argv, "--set-parameter", name, "--parameter-value", str(value), timeout=timeout)
    return True
