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
from tests.lab.drbd.recorder import RECORDER, fail_over, find_qemus, read_records, wait_for_records
from tests.lab.drbd.test_failed_migrations import assert_well
from tests.lab.earlier_release import LAST_RELEASE, build_release, install
from tests.lab.story_lab import StoryLab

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
    """The pair of the commit that the test names."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    lab = request.session.stash[LAB] = StoryLab(Host(), make_plan(f"earlier-{os.getpid()}", nodes=2, kernel=UML))
    try:
        yield earlier_pair.set_up(lab, build_release(checkout, request.param, tmp_path))
    finally:
        lab.down()
        del request.session.stash[LAB]


def count_primaries(pair):
    return pair.run(pair.nodes[0], "cibadmin", "--query", "--scope", "resources").out.count('type="DRBDPrimary"')


@pytest.mark.parametrize("earlier", [earlier_pair.EARLIER], indirect=True)
@pytest.mark.slow(rare="the upgrade from a release whose disks have a DRBDPrimary")
def test_a_pair_is_upgraded_and_converted_and_its_guest_is_not_restarted(earlier):
    pair = earlier
    package = kvmha_package.find_package(None)
    boot = wait_for_records(pair)
    qemus = find_qemus(pair)
    (home,) = qemus
    other = next(node for node in pair.nodes if node != home)

    install(pair, other, package)
    assert home in kvmha(pair, other, "drbd", "convert", ok=(2,)).err
    install(pair, home, package)
    kvmha(pair, home, "cluster", "apply", DESCRIPTION)
    assert (count_primaries(pair), find_qemus(pair)) == (3, qemus)

    kvmha(pair, other, "drbd", "convert")
    assert_well(pair, home, boot)
    assert (count_primaries(pair), find_qemus(pair)) == (0, qemus)

    kvmha(pair, home, "migrate", RECORDER, other)
    assert_well(pair, other, boot)
    assert fail_over(pair) == home
    assert pair.new_denials() == []


def set_up_backups(pair):
    on_all(pair, PREPARE_BACKUPS)
    text = pair.run("n1", "cat", DESCRIPTION).out
    text += f"backup: {{repository: 'sftp:root@n1:/srv/backups', window: {closed_window()}}}\n"
    for node in pair.nodes:
        pair.lab.write_file(node, DESCRIPTION, text)
    kvmha(pair, "n1", "cluster", "apply", DESCRIPTION)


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


@pytest.mark.parametrize("earlier", [LAST_RELEASE], indirect=True)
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
    assert (count_primaries(pair), find_qemus(pair)) == (0, qemus)

    assert_restores(pair, boot, counts)
    assert_restores(pair, boot, back_up(pair, home))
    kvmha(pair, home, "migrate", RECORDER, other)
    assert_well(pair, other, boot)
    assert pair.new_denials() == []
