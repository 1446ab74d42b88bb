"""A new package is installed while the guests run, no monitor notices, and nodes of two versions work together."""

from __future__ import annotations

import shlex

import pytest

from kvmha.lab import kvmha_package
from tests.lab.earlier_release import LAST_RELEASE, build_release, copy_packages, install
from tests.lab.test_guest_commands import NEW, new_definition, pids

pytestmark = pytest.mark.covers("kvmha/", "packaging/")

AGENTS = "/usr/lib/ocf/resource.d/kvmha"
LIBRARY = "/usr/lib/python3/dist-packages/kvmha"

EARLIER_NODE = "n2"


@pytest.mark.slow(rare="an agent that is called in the middle of an upgrade")
def test_agents_run_from_the_old_version_until_the_new_one_is_whole(cluster, checkout):
    node = cluster.plan.guests[0].prefers
    packages = copy_packages(cluster, node, kvmha_package.find_package(None))
    monitor = ("env", "OCF_ROOT=/usr/lib/ocf", f"{AGENTS}/VirtualDomain", "meta-data")

    cluster.run(node, "dpkg", "--unpack", *packages, timeout=700)
    # Hidden, not moved: on the node's overlay a move is a copy, which fails when a timer's Python writes bytecode.
    cluster.run(node, "mount", "--types", "tmpfs", "--read-only", "empty", LIBRARY)
    try:
        assert "<resource-agent" in cluster.run(node, *monitor).out, "it needs nothing of what dpkg replaces"
    finally:
        cluster.run(node, "umount", "--lazy", LIBRARY)

    cluster.run(node, "dpkg", "--configure", "kvmha-agents", "kvmha", timeout=120)
    for agent in (checkout / "agents").iterdir():
        assert cluster.run(node, "cat", f"{AGENTS}/{agent.name}").out == agent.read_text()
    assert "kvmha" not in cluster.run(node, "dpkg-divert", "--list").out
    assert cluster.is_well(), "a monitor that failed would be seen here"


@pytest.fixture(scope="module")
def earlier_package(checkout, tmp_path_factory):
    return build_release(checkout, LAST_RELEASE, tmp_path_factory.mktemp("earlier"))


@pytest.fixture
def two_versions(cluster, earlier_package):
    """The cluster in the middle of an upgrade: one node still has the earlier release."""
    install(cluster, EARLIER_NODE, earlier_package)
    yield cluster
    install(cluster, EARLIER_NODE, kvmha_package.find_package(None))
    if NEW in cluster.guest_nodes():
        cluster.run("n1", "kvmha", "guest", "remove", NEW, "--confirm", NEW, timeout=300)


QUESTIONS = (
    "status", "cluster check --live --via 'ssh -o BatchMode=yes root@%n'", "host check --via n1,n2", "rto",
    "log --since 5m", "incidents", "whatif kill n2", "update plan", "fence prove", "double-run",
)  # fmt: skip

SILENCE = (
    "Traceback", "defect in kvmha", "unreachable", "cannot read", "does not answer", "usage:", "unrecognized",
    "cannot reach it", "cannot reach the node",
)  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize(("node", "other"), [("n1", EARLIER_NODE), (EARLIER_NODE, "n1")])
def test_a_node_works_with_one_of_another_version(two_versions, node, other):
    cluster = two_versions

    def kvmha(line, ok=(0,)):
        done = cluster.run(node, "kvmha", *shlex.split(line), timeout=300, ok=ok)
        print(f"$ kvmha {line}\n{done.out}{done.err}")
        return done

    answers = {line: kvmha(line, ok=None) for line in QUESTIONS}

    cluster.run(node, "sh", "-c", f"cat > /root/{NEW}.xml", given=new_definition(cluster))
    kvmha(f"guest add /root/{NEW}.xml prefers={other}")
    assert list(pids(cluster, NEW)) == [other]
    kvmha(f"guest set {NEW} vcpu=2")
    for target in (node, other):
        kvmha(f"migrate {NEW} {target}")
        assert list(pids(cluster, NEW)) == [target]
    kvmha(f"drain {other}")
    kvmha(f"undrain {other}")
    # The earlier release knows no --confirm.
    kvmha(f"guest stop {NEW}")
    kvmha(f"guest remove {NEW}")
    assert cluster.is_well()
    for line, done in answers.items():
        assert (line, done.rc in (0, 1), [word for word in SILENCE if word in done.out + done.err]) == (line, True, [])
