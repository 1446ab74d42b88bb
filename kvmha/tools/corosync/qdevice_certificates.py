"""A node's certificate for qnetd (corosync-qdevice-net-certutil(8)). Each node has its own, so no key travels."""

from __future__ import annotations

from collections.abc import Callable

NODE_FOLDER = "/etc/corosync/qdevice/net/nssdb"

SERVER_FOLDER = "/etc/corosync/qnetd/nssdb"

IS_INSTALLED = f"certutil -L -d {NODE_FOLDER} -n 'Cluster Cert'"

# The answer of each script is its last line: a login and the tools print more.
READ_AUTHORITY = f"""\
if [ ! -e {SERVER_FOLDER}/qnetd-cacert.crt ]; then
    echo 'qnetd is not set up (install corosync-qnetd, or run corosync-qnetd-certutil -i)' >&2
    exit 1
fi
echo
base64 --wrap=0 {SERVER_FOLDER}/qnetd-cacert.crt
"""

REQUEST = f"""\
set -e
rm -rf {NODE_FOLDER}
mkdir -p /etc/corosync/qdevice/net
mkdir -m 770 {NODE_FOLDER}
base64 --decode >{NODE_FOLDER}/qnetd-cacert.crt
corosync-qdevice-net-certutil -i -c {NODE_FOLDER}/qnetd-cacert.crt
corosync-qdevice-net-certutil -r -n "$1"
echo
base64 --wrap=0 {NODE_FOLDER}/qdevice-net-node.crq
"""

SIGN = f"""\
set -e
base64 --decode >"{SERVER_FOLDER}/cluster-$1.crq"
rm -f "{SERVER_FOLDER}/cluster-$1.crt"
corosync-qnetd-certutil -s -c "{SERVER_FOLDER}/cluster-$1.crq" -n "$1"
echo
base64 --wrap=0 "{SERVER_FOLDER}/cluster-$1.crt"
"""

# The tool exits with 0 also if the import has failed.
IMPORT = f"""\
set -e
base64 --decode >"{NODE_FOLDER}/cluster-$1.crt"
corosync-qdevice-net-certutil -M -c "{NODE_FOLDER}/cluster-$1.crt"
sync --file-system /etc
{IS_INSTALLED}
"""


def install(run: Callable[..., str], node: str, server: str, cluster: str) -> None:
    """Give a node a new key and certificate. ``run(machine, script, argument, given=...)`` returns the output."""
    answer = ""
    for machine, script in ((server, READ_AUTHORITY), (node, REQUEST), (server, SIGN), (node, IMPORT)):
        answer = run(machine, script, cluster, given=answer).rpartition("\n")[2]
