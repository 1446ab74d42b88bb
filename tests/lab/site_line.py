"""A line between two labs, with a delay and a rate, that can be cut; and the logins that sites have at each other.

All labs use the same addresses and names. So each node gets a further address, by which the other site reaches it
without translation: n1 of the first lab is a1 (10.78.1.11), n2 of the second b2 (10.78.2.12). The namespace of a lab is
the router of its site (10.78.1.1). A third site, c, is a namespace with the address 10.78.3.1, for an arbitrator.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
import tempfile
from pathlib import Path

SITES = ("a", "b", "c")
NETWORK = "10.78.0.0/16"
LIMIT = 120

RELAY = Path(__file__).with_name("line_relay.py")

UNIT = """\
[Unit]
Description=This node's address on the line between the sites
Before=ssh.service corosync.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip address replace {address}/24 dev br0
ExecStart=ip route replace {network} via {router} src {address}
ExecStop=ip address delete {address}/24 dev br0
"""
JOIN = """\
set -e
cat >/etc/systemd/system/site-line.service
ln -sf ../site-line.service /etc/systemd/system/multi-user.target.wants/
sed -i '/# site-line$/d' /etc/hosts
printf '%s # site-line\\n' "$@" >>/etc/hosts
systemctl restart site-line
"""
LEAVE = """\
systemctl stop site-line
rm -f /etc/systemd/system/site-line.service /etc/systemd/system/multi-user.target.wants/site-line.service
sed -i '/# site-line$/d' /etc/hosts
"""

SHOW_KEY = """\
set -e
mkdir -p -m 700 /root/.ssh
[ -e /root/.ssh/id_ed25519 ] || ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cut -d ' ' -f 1,2 /root/.ssh/id_ed25519.pub
"""
# Without the scripts that `systemctl enable` runs, which take a minute on User Mode Linux.
ADMIT = """\
set -e
id "$0" >/dev/null 2>&1 || useradd --create-home --user-group --password '*' "$0"
home=$(getent passwd "$0" | cut -d : -f 6)
install -d -m 700 -o "$0" "$home/.ssh"
touch "$home/.ssh/authorized_keys"
sed -i '/ site-line$/d' "$home/.ssh/authorized_keys"
cat >>"$home/.ssh/authorized_keys"
ln -sf /lib/systemd/system/ssh.service /etc/systemd/system/multi-user.target.wants/
systemctl --quiet start ssh
cut -d ' ' -f 1,2 /etc/ssh/ssh_host_ed25519_key.pub
"""
TRUST = 'for line; do grep -qsxF "$line" /root/.ssh/known_hosts || echo "$line" >>/root/.ssh/known_hosts; done'
FORGET = 'sed -i "/ site-line$/d" "$(getent passwd "$0" | cut -d : -f 6)/.ssh/authorized_keys"'

# restic gives new files to the group if the group may read the file config (since 0.14).
LET_READ = 'set -e; chgrp -R reader "$0"; chmod -R g+rX "$0"; find "$0" -type d -exec chmod g+s {} +'


def address(site: str, number: int) -> str:
    """Return an address of a site: 1 is its router, 10 + N its node N, and those from 100 are free."""
    return f"10.78.{SITES.index(site) + 1}.{number}"


class Line:
    """A line that is up; ``labs`` are the labs by their sites, a and b."""

    def __init__(self, labs, folder: Path) -> None:
        self.labs = labs
        self.folder = folder
        self.third_namespace = f"{labs['a'].plan.netns}-third"

    def hosts(self, site: str) -> dict[str, str]:
        """Return what the nodes of a site are called on the line, by their names in their lab."""
        return {node.name: f"{site}{node.number}" for node in self.labs[site].plan.nodes}

    def cut(self, site: str = "a") -> None:
        """Cut a site off from the others, without any message to a sender."""
        (self.folder / f"cut-{SITES.index(site) + 1}").touch()

    def heal(self) -> None:
        for path in self.folder.glob("cut-*"):
            path.unlink()

    def root_login(self, *, at: str, command: str = ""):
        """Let root of the other site log in on all nodes of the site ``at``, only for ``command`` if there is one."""
        return self._login(at, "root", command)

    def reader_login(self, *, at: str):
        """Let root of the other site read by sftp as ``reader``, on all nodes of the site ``at``; see let_read."""
        return self._login(at, "reader", "internal-sftp -R")

    def let_read(self, site: str, node: str, repository: str) -> None:
        """Let ``reader`` read a repository that exists, and all that is added to it."""
        self.labs[site].run(node, "sh", "-c", LET_READ, repository, timeout=LIMIT)

    @contextlib.contextmanager
    def _login(self, at: str, user: str, command: str):
        server = self.labs[at]
        client = self.labs["b" if at == "a" else "a"]
        options = f'restrict,command="{command}" ' if command else ""
        keys = {client.run(node.name, "sh", "-c", SHOW_KEY, timeout=LIMIT).out.strip() for node in client.plan.nodes}
        admitted = "".join(f"{options}{key} site-line\n" for key in sorted(keys))
        try:
            known = []
            for node, name in self.hosts(at).items():
                key = server.run(node, "sh", "-c", ADMIT, user, given=admitted, timeout=LIMIT).out.strip()
                known.append(f"{name},{address(at, 10 + server.plan.node(node).number)} {key}")
            for node in client.plan.nodes:
                client.run(node.name, "sh", "-c", TRUST, "sh", *known, timeout=LIMIT)
            yield
        finally:
            _run_where_powered(server, FORGET, user)


@contextlib.contextmanager
def site_line(first, second, *, delay_ms: float = 20, mbit_per_s: float = 0):
    """Join two labs whose nodes have power, as the sites a and b; the delay is that of each way. Yields the Line."""
    host = first.host
    with contextlib.ExitStack() as stack:
        line = Line({"a": first, "b": second}, Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="line-"))))
        namespaces = (first.plan.netns, second.plan.netns, line.third_namespace)
        # One may be left of a run that was killed.
        host.run("ip", "netns", "add", line.third_namespace, timeout=LIMIT, ok=None)
        stack.callback(host.run, "ip", "netns", "delete", line.third_namespace, timeout=LIMIT)
        argv = (sys.executable, str(RELAY), str(line.folder), str(delay_ms / 1e3), str(mbit_per_s * 1e6), *namespaces)
        relay = stack.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert relay.stdout.readline(), "the line has not come up"

        for site, namespace in zip(SITES, namespaces):
            inside = ("ip", "netns", "exec", namespace)
            own = f"{address(site, 1)}/24 dev {'link0' if site in line.labs else 'line'}"
            commands = f"link set lo up\nlink set line up\naddress replace {own}\nroute replace {NETWORK} dev line\n"
            host.run(*inside, "ip", "-batch", "-", given=commands, timeout=LIMIT)
            stack.callback(host.run, *inside, "ip", "address", "delete", *own.split(), timeout=LIMIT, ok=None)
            if site in line.labs:
                forwarding = (f"net.ipv4.conf.{device}.forwarding=1" for device in ("link0", "line"))
                host.run(*inside, "sysctl", *forwarding, timeout=LIMIT)

        names = [
            f"{address(site, 10 + node.number)} {site}{node.number}"
            for site, lab in line.labs.items()
            for node in lab.plan.nodes
        ]
        for site, lab in line.labs.items():
            stack.callback(_run_where_powered, lab, LEAVE)
            for node in lab.plan.nodes:
                unit = UNIT.format(address=address(site, 10 + node.number), network=NETWORK, router=address(site, 1))
                lab.run(node.name, "sh", "-c", JOIN, "sh", *names, given=unit, timeout=LIMIT)
        yield line


def _run_where_powered(lab, script: str, *arguments: str) -> None:
    for node in lab.plan.nodes:
        if lab.leader(node.name):
            lab.run(node.name, "sh", "-c", script, *arguments, timeout=LIMIT, ok=None)
