"""The first part of vagrant/README.md, typed in namespaces that have a libvirt and a network of their own."""

from __future__ import annotations

import os
import re
import shutil

import pytest

from kvmha.host import Host
from kvmha.lab import image, lab_libvirt, vagrant_box
from kvmha.lab.plan import CACHE, cache_folder
from tests.lab import vagrant_page

pytestmark = [pytest.mark.slow, pytest.mark.vagrant, pytest.mark.covers("kvmha/lab/", "vagrant/")]

LIMIT_S = 3000

DONE_BY_DEV = ("apt install ", "./dev deb")

# Whatever still runs ends with the first process of its namespace.
ISOLATED = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")

PREPARE = f"""\
exec >"$2" 2>&1
cd "$1"
ip link set lo up
{lab_libvirt.START.replace("exec libvirtd", "libvirtd --daemon")}
set -x
PS4='+ $SECONDS s: '
"""


@pytest.mark.timeout(2 * LIMIT_S)
def test_the_commands_by_hand_lead_to_a_cluster_with_a_guest_and_remove_it(checkout, tmp_path, build):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    host = Host()
    # The namespace has no way to Debian's packages.
    image.ensure_image(host, "bookworm", lambda _phase, _text: None)
    vagrant_box.ensure_box(host, "bookworm", lambda _phase, _text: None)
    shutil.copytree(checkout / "vagrant", tmp_path / "vagrant", ignore=shutil.ignore_patterns("site", ".vagrant"))
    for path, text in lab_libvirt.FILES.items():
        host.write(f"{tmp_path}/{path}", text)
    commands = vagrant_page.read_commands(checkout, "A cluster of virtual machines, by hand")
    typed = "\n".join(line for line in commands if not line.startswith(DONE_BY_DEV)).replace(CACHE, cache_folder())
    script = vagrant_page.define_kvmha(checkout) + PREPARE + typed
    log = build / "vagrant-by-hand.txt"
    env = {"HOME": str(tmp_path), "VAGRANT_HOME": f"{tmp_path}/home", "VAGRANT_CHECKPOINT_DISABLE": "1"}

    done = host.run(*ISOLATED, "bash", "-c", script, "bash", str(tmp_path), str(log), timeout=LIMIT_S, ok=None, env=env)

    printed = log.read_text()
    assert done.rc == 0, printed[-2000:]
    assert re.search(r"Online: \[ n1 n2 \]", printed)
    assert re.search(r"web1\s+\(ocf:kvmha:VirtualDomain\):\s+Started n1", printed)
    assert "Failed" not in printed.rpartition("Cluster Summary")[2]
    assert [path.name for path in tmp_path.glob("lib/images/kvmha-n*")] == []
