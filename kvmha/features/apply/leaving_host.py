"""The host of a node that leaves: what the others take over from it, and what it must not keep."""

from __future__ import annotations

from kvmha.actions.images import catalog, node_copies
from kvmha.features.apply import host_survey
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.host_preparation import HostPreparation
from kvmha.features.apply.host_survey import MEMBER
from kvmha.features.apply.node_join import UNPACK
from kvmha.policy.fencing.survivor import TIMER as SURVIVOR_TIMER
from kvmha.store import files
from kvmha.tools.corosync import corosync_conf, qdevice_certificates
from kvmha.tools.drbd import shared_secret
from kvmha.tools.pacemaker.cib import Cib

PACK = """\
cd /
[ ! -d "$1" ] || tar -cz "$1" | base64
"""

# Disabled first: a host that loses its power in between stays out.
STOP = f"""\
set -e
for unit in pacemaker corosync corosync-qdevice sbd {SURVIVOR_TIMER}; do
    ! systemctl --quiet is-enabled $unit 2>/dev/null || systemctl --quiet disable $unit
done
for unit in {SURVIVOR_TIMER} pacemaker corosync-qdevice corosync; do
    ! systemctl cat $unit >/dev/null 2>&1 || systemctl stop $unit
done
"""

LIST_COPIED = f"""\
list() {{
    for file in "$1"/*; do
        if [ -d "$file" ]; then list "$file"; elif [ -f "$file" ]; then echo "file $(sha256sum <"$file") $file"; fi
    done
}}
for folder in {files.ETC} /etc/booth /var/lib/pacemaker/lrm/secrets; do list $folder; done
"""

# libvirt does not start with a socket for TLS and no key.
REMOVE_CERTIFICATES = """\
set -e
for daemon in libvirtd virtproxyd; do
    systemctl --quiet is-enabled $daemon-tls.socket 2>/dev/null || continue
    systemctl stop $daemon.service
    systemctl --quiet disable --now $daemon-tls.socket
    systemctl start $daemon.service
done
rm -f /etc/pki/libvirt/private/*key.pem /etc/pki/libvirt/*cert.pem /etc/pki/qemu/*-key.pem /etc/pki/qemu/*-cert.pem
"""

# The configurations have the passwords of the fence devices. corosync.conf goes last: it tells that work is left.
REMOVE_CLUSTER = f"""\
set -e
rm -f "$@" {files.NOTIFY.path}* {files.CLUSTER_YAML.path} {files.SHUTDOWN_REQUEST.path} {files.JOINING.path}
rm -f {files.SHARED_CIB.path} {files.OWN_CIB.path} {files.DEFINITION_COPY.path}
rm -f /var/lib/pacemaker/cib/* /var/lib/pacemaker/pengine/* /var/lib/corosync/ringid_*
rm -f /var/lib/pcsd/known-hosts /var/lib/pcsd/pcs_users.conf /etc/pacemaker/authkey /etc/corosync/authkey
rm -rf {qdevice_certificates.NODE_FOLDER}
[ ! -e {shared_secret.PATH} ] || sed -i '/{shared_secret.MARK}$/d' {shared_secret.PATH}
sync --file-system /var/lib
rm -f {corosync_conf.PATH}
sync --file-system /etc
"""


class LeavingHost:
    """What ssh finds under the name of a node that is no longer described. Steps raise ApplyError."""

    def __init__(self, hosts: HostPreparation, node: str) -> None:
        self._hosts = hosts
        self._shell = hosts.shell
        self._node = node
        self.silence = ""
        """Why it does not answer; empty if it does."""
        self.has_cluster = False
        """Whether it answers, and has the files of this cluster. Any other host is left alone."""
        try:
            survey = host_survey.parse_survey(node, self._shell.run(node, host_survey.SURVEY))
        except ApplyError as error:
            self.silence = str(error)
            return
        own = hosts.surveys[self._shell.here]
        self.has_cluster = survey.state(own.cluster) == MEMBER and survey.key_digest in (own.key_digest, "")
        self._has_certificates = bool(own.authority) and survey.authority == own.authority

    def hand_over(self, live: Cib) -> None:
        """Give the other nodes the images and the records of snapshots and drills that only this one may have."""
        shell = self._shell
        node = self._node
        if not self._hosts.announce(f"copy images, and the records of snapshots and drills, from {node}"):
            return
        images = catalog.read(live).values()
        copies = node_copies.query(shell.access, live, (*shell.names, node)) if images else {}
        for image in (image for image in images if copies[node].has(image)):
            lacking = [name for name in shell.names if copies[name].lacks(image)]
            for name, reason in node_copies.spread(shell.access, image, lacking, [node]).items():
                raise ApplyError(f"{name}: cannot fetch the image {image.name} from {node}: {reason}")
        self._copy_folder(files.SNAPSHOT_RECORDS.path, shell.names)
        # Another node would try to revert the fault of an unfinished one.
        if not shell.succeeds(node, f"test -e {files.DRILL_UNDER_WAY.path}"):
            self._copy_folder(files.DRILL_RECORDS.path, (shell.here,))

    def _copy_folder(self, folder: str, receivers: tuple[str, ...]) -> None:
        if packed := self._shell.run(self._node, PACK, folder.strip("/")):
            self._hosts.run_on(receivers, UNPACK, given=packed)

    def stop_cluster(self) -> None:
        """Stop the cluster's daemons, also for the next boots."""
        if self._hosts.announce(f"stop the cluster on {self._node}, now and at boot"):
            self._shell.run(self._node, STOP)

    def remove_cluster(self) -> None:
        """Remove the cluster's keys and configuration; of the administrator's files only those that this node has."""
        shell = self._shell
        node = self._node
        if not self._hosts.announce(f"remove the cluster's keys and configuration from {node}"):
            return
        there, here = (self._list_copied(name) for name in (node, shell.here))
        if self._has_certificates:
            shell.run(node, REMOVE_CERTIFICATES)
        shell.run(node, REMOVE_CLUSTER, *(path for path, digest in there.items() if here.get(path) == digest))
        if kept := self._list_copied(node):
            self._hosts.options.warn(f"{node}: keeps {', '.join(kept)}, of which {shell.here} has no equal copy")

    def _list_copied(self, node: str) -> dict[str, str]:
        """Return the digests of the files that a host gets from the cluster when it joins, by path."""
        rows = (line.split(maxsplit=3) for line in self._shell.run(node, LIST_COPIED).splitlines())
        digests = {row[3]: row[1] for row in rows if len(row) == 4 and row[0] == "file"}
        # The firewall's table goes on guarding libvirt.
        return {path: digest for path, digest in digests.items() if not path.startswith(files.FIREWALL_RULES.path)}
