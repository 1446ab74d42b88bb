"""Let root log in from node to node by ssh, as drills and fencing tests need it."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from kvmha.host import CommandError
from kvmha.lab.image import Progress

if TYPE_CHECKING:
    from kvmha.lab.lab import Lab

MAKE_KEY = """\
set -e
ssh-keygen -q -t ed25519 -N '' -C kvmha-lab -f /run/kvmha-lab-key
cat /run/kvmha-lab-key
rm /run/kvmha-lab-key /run/kvmha-lab-key.pub
"""

# The nodes come from one image, and so have one host key.
INSTALL_KEY = """\
set -e
umask 077
mkdir -p /root/.ssh
cd /root/.ssh
cat > id_ed25519
ssh-keygen -y -f id_ed25519 > id_ed25519.pub
cat id_ed25519.pub > authorized_keys
printf '* ' > known_hosts
cat /etc/ssh/ssh_host_ed25519_key.pub >> known_hosts
echo 'ConnectTimeout 5' > config
# In this order: on Debian 13, systemd loses track of a running sshd that gets its alias.
systemctl --quiet enable ssh
systemctl --quiet start ssh
"""

TIMEOUT_S = 60.0


def allow_root_ssh(lab: Lab, progress: Progress) -> None:
    """Give all nodes one key; a lab in which that fails is of use all the same, and says so."""
    names = [node.name for node in lab.plan.nodes]
    try:
        key = lab.run(names[0], "sh", "-c", MAKE_KEY, timeout=TIMEOUT_S).out
        calls = [
            functools.partial(lab.run, name, "sh", "-c", INSTALL_KEY, timeout=TIMEOUT_S, given=key) for name in names
        ]
        failed = [
            done
            for done in lab.host.call_in_parallel(calls, what="ssh", timeout=TIMEOUT_S)
            if isinstance(done, Exception)
        ]
    except CommandError as error:
        failed = [error]
    if failed:
        progress("note", f"root cannot log in from node to node, which drills need: {failed[0]}")
