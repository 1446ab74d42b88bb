"""A pair on DRBD that an earlier release set up is upgraded node by node, while its guest writes."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.host import Host
from kvmha.lab import kvmha_package
from kvmha.lab.plan import UML, make_plan
from tests.lab.cluster_backups import KEY, closed_window
from tests.lab.drbd import earlier_pair
from tests.lab.drbd.conftest import LAB
from tests.lab.drbd.pool_pair import DESCRIPTION, kvmha, on_all
from tests.lab.drbd.recorder import RECORDER, find_qemus, read_records, wait_for_records
from tests.lab.drbd.test_failed_migrations import BEGIN, ENDLESS, LOG, Migration, assert_well
from tests.lab.earlier_release import LAST_RELEASE, build_release, copy_packages, has_package, install
from tests.lab.story_lab import StoryLab

pytestmark = pytest.mark.covers("kvmha/features/apply/")

WITH_PRIMARIES = "57d848e8"
"""The last release that has the agent DRBDPrimary."""

LIST_INSTALLED = """\
dpkg-query --show --showformat='${Package} ${Status}\\n' '*kvmha*'
dpkg-divert --list '*kvmha*'
ls /var/lib/kvmha/before-upgrade
dpkg --listfiles kvmha kvmha-agents | xargs sha256sum
true
"""

PREPARE_BACKUPS = f"""\
set -e
modprobe fuse
echo password | install -m 600 /dev/stdin {KEY}
cat /root/.ssh/id_ed25519.pub >> /root/.ssh/authorized_keys
"""

LIST_RECORDS = """\
import json, struct, sys
print(json.dumps([each for each in struct.iter_unpack("<II504x", open(sys.argv[1], "rb").read(8 << 20)) if each[1]]))
"""


@pytest.fixture
def earlier(request, checkout, tmp_path):
    """The pair of the commit that the test names, with what holds the Primary role there."""
    commit, primary = request.param
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    lab = request.session.stash[LAB] = StoryLab(Host(), make_plan(f"earlier-{os.getpid()}", nodes=2, kernel=UML))
    try:
        yield earlier_pair.set_up(lab, build_release(checkout, commit, tmp_path), primary)
    finally:
        lab.down()
        del request.session.stash[LAB]


def count_primaries(pair):
    return pair.run(pair.nodes[0], "cibadmin", "--query", "--scope", "resources").out.count('type="DRBDPrimary"')


@pytest.mark.parametrize("earlier", [(WITH_PRIMARIES, "resource")], indirect=True, ids=["0.4.0"])
@pytest.mark.slow(rare="the upgrade of a cluster whose disks have a DRBDPrimary")
def test_a_pair_is_upgraded_during_a_migration_but_only_once_it_is_converted(earlier):
    pair = earlier
    package = kvmha_package.find_package(None)
    migration = Migration(pair)
    source, target = migration.source, migration.target
    dpkg = {node: ("dpkg", "--install", *copy_packages(pair, node, package)) for node in pair.nodes}

    before = pair.run(source, "sh", "-c", LIST_INSTALLED).out
    refused = pair.run(source, *dpkg[source], ok=(1,), timeout=900).err
    assert refused.count("primary-shop-vda primary-shop-vdb primary-web1: ") == 2
    assert "run kvmha drbd convert" in refused
    assert pair.run(source, "sh", "-c", LIST_INSTALLED).out == before
    assert (count_primaries(pair), find_qemus(pair)) == (3, migration.qemus)

    kvmha(pair, source, "drbd", "convert")
    kvmha(pair, source, "guest", "set", RECORDER, *ENDLESS)
    pair.settled()
    assert (count_primaries(pair), find_qemus(pair)) == (0, migration.qemus)

    with migration.by_pacemaker(limit_s=1800):
        qemus = find_qemus(pair)
        pair.run(target, *dpkg[target], timeout=900)
        pair.run(source, "sh", "-c", BEGIN, "sh", *dpkg[source])
        pair.wait("dpkg waits for the migration", lambda: "waiting until" in pair.ask(source, "cat", LOG))
        assert find_qemus(pair) == qemus
        pair.run(source, "virsh", "migrate-setmaxdowntime", RECORDER, "3000")
        assert migration.end()[0] == 0
        pair.wait("it has arrived", lambda: pair.places(RECORDER) == (target,))

    assert all(has_package(pair, node, package) for node in pair.nodes)
    kvmha(pair, source, "cluster", "apply", DESCRIPTION, "--keep-host-files")
    assert_well(pair, target, migration.boot)
    assert find_qemus(pair) == {target: qemus[target]}
    assert pair.list_failed() == []
    assert pair.new_denials() == []


def set_up_backups(pair):
    on_all(pair, PREPARE_BACKUPS)
    text = pair.run("n1", "cat", DESCRIPTION).out
    text += f"backup: {{repository: 'sftp:root@n1:/srv/backups', window: {closed_window()}}}\n"
    for node in pair.nodes:
        pair.lab.write_file(node, DESCRIPTION, text)
    kvmha(pair, "n1", "cluster", "apply", DESCRIPTION, "--keep-host-files")


def back_up(pair, node):
    """Make a backup, and return how many records it may have."""
    _, least = read_records(pair)
    kvmha(pair, node, "backup", "run", RECORDER)
    return range(least, read_records(pair)[1] + 2)


def assert_restores(pair, boot, counts):
    """Assert that both disks of the newest backup have the first records of that boot, and no others."""
    pair.run("n1", "rm", "-rf", "/var/tmp/restored")
    kvmha(pair, "n1", "backup", "restore", RECORDER, "--as", "/var/tmp/restored")
    for target in ("vda", "vdb"):
        records = json.loads(pair.run("n1", "python3", "-c", LIST_RECORDS, f"/var/tmp/restored/{target}.img").out)
        assert len(records) in counts
        assert records == [[number, boot] for number in range(len(records))]


@pytest.mark.parametrize("earlier", [(LAST_RELEASE, "guest")], indirect=True, ids=["last"])
@pytest.mark.slow(rare="the upgrade from the last release")
def test_a_pair_of_the_last_release_is_upgraded_without_a_restart_and_its_backups_restore(earlier):
    pair = earlier
    boot = wait_for_records(pair)
    qemus = find_qemus(pair)
    (home,) = qemus
    other = next(node for node in pair.nodes if node != home)
    set_up_backups(pair)
    counts = back_up(pair, home)

    for node in (other, home):
        install(pair, node, kvmha_package.find_package(None))
        assert wait_for_records(pair) == boot
    kvmha(pair, home, "cluster", "setup", DESCRIPTION)
    assert find_qemus(pair) == qemus

    assert_restores(pair, boot, counts)
    assert_restores(pair, boot, back_up(pair, home))
    kvmha(pair, home, "migrate", RECORDER, other)
    assert_well(pair, other, boot)
    assert pair.new_denials() == []
