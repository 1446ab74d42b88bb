"""Storage whose server never answers holds up neither the look at guests' disks nor the end of the command."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest

from tests import silent_file_system

pytestmark = pytest.mark.system

LOOK = """\
import json, sys
from kvmha.cluster.state.host_storage import gather_guest_disks, read_definitions
from kvmha.host import Host
from kvmha.record import plain
host = Host()
print(json.dumps(plain(gather_guest_disks(host, *read_definitions(host, sys.argv[1:], {})))))
"""

RUN = 'mkfifo "$1/ready"; "$2" "$3" "$1/lost" > "$1/ready" & read said < "$1/ready"; shift 3; exec "$@"'


@pytest.mark.skipif(os.geteuid() != 0 or not os.path.exists("/dev/fuse"), reason="needs root and /dev/fuse")
def test_a_server_that_is_away_is_named_within_seconds(checkout, tmp_path):
    definition = tmp_path / "web1.xml"
    disk = f"<disk type='file'><source file='{tmp_path}/lost/web1.img'/><target dev='vda'/></disk>"
    definition.write_text(f"<domain><name>web1</name><devices>{disk}</devices></domain>")
    argv = (
        "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
        "sh", "-c", RUN, "sh", str(tmp_path), sys.executable, silent_file_system.__file__,
        sys.executable, "-c", LOOK, str(definition), f"{tmp_path}/lost/web2.xml",
    )  # fmt: skip
    done = subprocess.run(argv, cwd=checkout, capture_output=True, text=True, timeout=120, check=True)
    lost, here = json.loads(done.stdout)
    assert lost["why_unknown"] == f"{tmp_path}/lost/web2.xml: storage did not answer within 5.0 s"
    assert [layer["name"] for layer in here["layers"]] == ["nas:/vm (fuse.glusterfs)"]
