"""Root of some nodes may log in on all others, as a drill's runner has to, also after they have booted anew."""

from __future__ import annotations

import contextlib

from kvmha.lab.plan import UML

ADMIT = """\
set -e
mkdir -p -m 700 /root/.ssh /run/sshd
cat >>/root/.ssh/authorized_keys
# Without the scripts that `systemctl enable` runs, which take a minute on User Mode Linux.
ln -sf /lib/systemd/system/ssh.service /etc/systemd/system/multi-user.target.wants/
systemctl --quiet start ssh
"""
LOGIN = """\
set -e
mkdir -p -m 700 /root/.ssh
[ -e /root/.ssh/id_ed25519 ] || ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
printf 'StrictHostKeyChecking accept-new\\nConnectTimeout 5\\n' >/root/.ssh/config
cat /root/.ssh/id_ed25519.pub
"""
FORGET = "systemctl stop ssh; rm -rf /root/.ssh /etc/systemd/system/multi-user.target.wants/ssh.service"

LIMIT = 120


def allow_logins(lab, runners):
    """Let root of the runners log in on all nodes."""
    nodes = [node.name for node in lab.plan.nodes]
    for runner in runners:
        key = lab.run(runner, "sh", "-c", LOGIN, timeout=LIMIT).out
        for node in nodes:
            if node != runner:
                lab.run(node, "sh", "-c", ADMIT, given=key, timeout=LIMIT)


@contextlib.contextmanager
def root_logins(lab, runners):
    """Let root of the runners log in on all nodes, for as long as the context lasts."""
    if lab.plan.kernel != UML:
        # Its nodes know each other's keys from the beginning, and later tests rely on that.
        yield
        return
    allow_logins(lab, runners)
    try:
        yield
    finally:
        for node in lab.plan.nodes:
            if lab.leader(node.name):
                lab.run(node.name, "sh", "-c", FORGET, timeout=LIMIT, ok=None)
