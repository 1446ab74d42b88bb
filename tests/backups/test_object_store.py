"""Ceph's object store as the second repository: a real radosgw, set up with the commands of the manual."""

from __future__ import annotations

import json
import re
import shutil

import pytest

from kvmha.actions.backup_store import differences
from kvmha.actions.backup_store.catalog import find_backups
from kvmha.features.site.pull import open_other
from kvmha.policy.sites.site import SiteSettings
from tests.backups.ceph_pool import CEPH, ceph_of
from tests.conftest import CHECKOUT
from tests.lab import typed_page
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import ADDRESS

pytestmark = [
    pytest.mark.slow,
    pytest.mark.covers(
        "kvmha/actions/backup_store/",
        "kvmha/actions/guest_data/",
        "kvmha/features/backup/",
        "kvmha/features/restore/",
        "kvmha/tools/restic/",
    ),
]

PAGE = typed_page.section(
    (CHECKOUT / "docs/between-sites.md").read_text(), "Ceph's object store as the second repository"
)
PAGE = PAGE.replace("https://rgw.example.org", f"http://{ADDRESS}:7480")

CONF = f"--conf {CEPH}/ceph.conf"

# The gateway makes several pools, and there is one OSD.
SMALL_POOLS = f"""\
for pool in .rgw.root default.rgw.log default.rgw.control default.rgw.meta default.rgw.buckets.index \\
    default.rgw.buckets.data; do ceph {CONF} osd pool create $pool 1; done"""


def lines(start):
    """Return the page's indented lines that begin so."""
    return re.findall(rf"^    ((?:{start}).*)$", PAGE, re.MULTILINE)


FIELDS = dict(line.split(": ") for line in lines("offsite|environment_file"))
READER = "/etc/kvmha/reader.env"


@pytest.fixture
def object_store(node):
    if not node.which("radosgw"):
        pytest.skip("radosgw is not installed")
    with ceph_of(node):
        node.sh(SMALL_POOLS)
        log = CEPH / "radosgw.log"
        words = ("-d", *CONF.split(), "--name", "client.admin", "--rgw-thread-pool-size", "8")
        pid = node.start("radosgw", *words, "--rgw-frontends", f"beast endpoint={ADDRESS}:7480", log=str(log))
        try:
            assert any(":7480" in node.sh("ss -ltn") for _ in node.poll(200, 0.5)), log.read_text()
            for command, path in zip(lines("radosgw-admin"), (FIELDS["environment_file"], READER)):
                keys = json.loads(node.sh(f"{command} {CONF}"))["keys"]
                (key,) = (each for each in keys if each["user"].endswith(":reader") == (path == READER))
                text = "\n".join(lines("AWS_")).replace("=ACCESS_KEY", f"={key['access_key']}")
                node.write(path, text.replace("=SECRET_KEY", f"={key['secret_key']}") + "\n", 0o600)
            yield
        finally:
            node.end(pid)


def test_a_guest_comes_back_from_the_copy_and_the_reader_changes_nothing(guest, object_store):
    node = guest.node
    bucket = FIELDS["offsite"]
    guest.new_cluster(", ".join(f"{name}: '{value}'" for name, value in FIELDS.items()))
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    guest.back_up("--due")
    assert f"{bucket}: copied just now, verified just now" in guest.kvmha("status")

    shutil.rmtree(guest.folder / "repository")
    guest.new_cluster()
    (restore,) = lines("kvmha backup restore")
    options = restore.partition("web1-old ")[2] + f" --password-file {FOLDER}/password"
    assert guest.restored(options) == guest.digests()

    settings = SiteSettings(of="demo", repository=bucket, password_file=f"{FOLDER}/password", environment_file=READER)
    other = open_other(node, settings)
    own = guest.workplace.make_repository("standby")
    (backup,) = find_backups(other, "web1", timeout=60)
    differences.copy_backup(node, other, own, backup)
    assert guest.restored(f"--repository {FOLDER}/standby --password-file {FOLDER}/password") == guest.digests()

    # By rclone, as restic would get no further than its lock.
    remote = f":s3,provider=Ceph,env_auth,no_check_bucket,endpoint='http://{ADDRESS}:7480':guests"
    rclone = f"set -a; . {READER}; unset AWS_CA_BUNDLE; rclone --retries 1 --low-level-retries 1"
    for words in (f'copyto password "{remote}/new"', f'deletefile "{remote}/config"'):
        assert "AccessDenied" in guest.sh(f"{rclone} {words} 2>&1 || true")
    assert guest.restored(options) == guest.digests()
