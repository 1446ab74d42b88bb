"""Make a bare host a member of the running cluster: in the place of a broken one, or as one more.

Invariant: the host can be fenced, and has each replica or a ban of it, before Pacemaker starts there. A mark tells
a joining host from a member, which is never written over; so an interrupted run continues when it is started again.
"""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.actions.command_frame.frame import operate
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.actions.pools.repair import repair_node
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.features.apply import (
    apply_description,
    apply_plan,
    apply_steps,
    cluster_setup,
    corosync_nodes,
    new_cluster,
    node_processor,
)
from kvmha.features.apply import new_cluster_by_ssh as by_ssh
from kvmha.features.apply.apply_plan import WantedCluster
from kvmha.features.apply.apply_steps import ApplyOptions
from kvmha.features.apply.cluster_setup import SetupResult
from kvmha.features.apply.host_preparation import CertificateOptions, HostPreparation, refuse
from kvmha.features.apply.host_survey import BARE, MEMBER
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.files import JOINING
from kvmha.tools.corosync import corosync_conf, corosync_quorumtool
from kvmha.tools.drbd import shared_secret
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks

ADD = "add"
REPLACE = "replace"

WRITE_MARK = f'mkdir -p "$(dirname {JOINING.path})" && echo "$1" >{JOINING.path} && sync {JOINING.path}'

# Keys, passwords of fence devices and backups, recipients of alerts. The firewall's table comes from node.sh.
PACK_CLUSTER_FILES = """\
set -e
cd /
for folder in etc/corosync etc/pacemaker etc/kvmha etc/booth var/lib/pacemaker/lrm/secrets; do
    [ ! -d $folder ] || set -- "$@" $folder
done
tar -cz --exclude='etc/corosync/corosync.conf*' --exclude=etc/corosync/qnetd --exclude='etc/kvmha/kvmha.nft*' "$@" |
    base64
"""

UNPACK = "base64 --decode | tar -C / -xz && sync --file-system /etc"

LIST_UNITS = "systemctl list-unit-files --state=enabled --no-legend 'kvmha-*' | cut -d ' ' -f 1"

ENABLE_UNITS = """\
for unit; do
    [ "$(systemctl is-enabled "$unit" 2>/dev/null)" != disabled ] || systemctl --quiet --no-block enable --now "$unit"
done
"""

# drbdmeta does not dump the metadata of a replica that is attached, or that has lost its power.
LIST_WITHOUT_METADATA = """\
for name; do
    drbdadm role "$name" >/dev/null 2>&1 ||
        drbdadm dump-md "$name" 2>&1 </dev/null | head -n 20 | grep -qE '^version |unclean' || echo "$name"
done
"""


def join_node(
    host: Host, verb: str, node: str, path: str, options: ApplyOptions, certificates: CertificateOptions
) -> SetupResult:
    """ADD a described node to the cluster, or REPLACE its host. Raises UserError, ApplyError, CommandError."""
    with operate(host, f"node {verb}", details=node, is_dry_run=options.is_dry_run) as operation:
        wanted = apply_description.read_wanted(host, path)
        names = [each.name for each in wanted.description.nodes]
        if node not in names:
            raise UserError(about(path, f"{no_such('node', node, names)}"))
        if node == own_name(host, names):
            raise UserError(about(node, "is this host (run this on a member of the cluster)"))
        apply_plan.refuse_foreign(host, wanted)
        apply_description.refuse_check_errors(wanted, options)
        live = LiveCluster(host, timeout=wanted.query_timeout_s)
        live.require_status("run this on a member of the cluster")
        hosts = HostPreparation(host, wanted.description, options)
        result = NodeJoin(hosts, wanted, live, verb, node).run(path, certificates)
        operation.end(int(result.has_failed))
    return result


class NodeJoin:
    """One host's way into the cluster."""

    def __init__(self, hosts: HostPreparation, wanted: WantedCluster, live: LiveCluster, verb: str, node: str) -> None:
        self._hosts = hosts
        self._wanted = wanted
        self._live = live
        self._verb = verb
        self._node = node
        self._host = hosts.shell.host
        self._shell = hosts.shell
        self._survey = hosts.surveys[node]
        self._conf = hosts.surveys[self._shell.here].conf
        self._others = [name for name in self._shell.names if name != node]
        self._mark = f"{wanted.description.cluster} {verb}"

    def run(self, path: str, certificates: CertificateOptions) -> SetupResult:
        """Check everything, and then take the steps that are left."""
        hosts = self._hosts
        node = self._node
        hosts.refuse_foreign()
        with hosts.hold_lock():
            refuse(self._host_errors(path))
            refuse(self._cluster_errors(path))
            certificate_plan = hosts.check(certificates)
            plan = cluster_setup.admit(self._host, self._wanted, hosts.options)
            live = self._live.refresh_cib().records
            for warning in node_processor.find_warnings(self._shell, self._wanted.description, live, node):
                hosts.options.warn(warning)
            hosts.remove_placeholders()
            if not hosts.options.is_dry_run:
                self._shell.run(node, WRITE_MARK, self._mark)
            hosts.make_thin_pools()
            hosts.install_files(certificate_plan)
            if not self._is_online(node):
                # Where corosync runs already, Pacemaker may be about to start resources.
                if not any(each.name == node and each.is_pending for each in self._live.status.nodes):
                    self._prepare()
                self._start()
            if hosts.options.is_dry_run:
                hosts.announce("apply the description")
                return SetupResult(plan=plan)
            new_cluster.wait_for_nodes(self._host, (node,), patience=self._wanted.description.timing.patience)
            result = cluster_setup.apply_and_prove(hosts, self._wanted)
            if lost := self._list_awaited(result):
                hosts.options.warn(
                    f"{', '.join(lost)}: left the cluster during this command (run this again when all nodes are "
                    "online)"
                )
            else:
                self._shell.run(node, f"rm -f {JOINING.path}")
        if any(each.name == node and each.is_standby and not each.is_pending for each in self._live.status.nodes):
            hosts.options.warn(
                with_remedy(f"{node}: in standby, as the old host was", "run " + advise(f"kvmha undrain {node}"))
            )
        if self._verb == ADD and self._is_waiting_for_all():
            hosts.options.warn(
                f"{', '.join(self._others)}: until corosync is restarted there, these nodes wait for all nodes after "
                "a loss of quorum (when it suits you, drain and reboot one after the other)"
            )
        return result

    def _list_awaited(self, result: SetupResult) -> list[str]:
        """Return the offline nodes if something is left to do: corosync's times are changed on all nodes or none."""
        if result.applied is None or not result.applied.manual_steps:
            return []
        status = LiveCluster(self._host, timeout=self._wanted.query_timeout_s).status
        return [node.name for node in status.nodes if node.name in self._others and not node.is_online]

    def _is_waiting_for_all(self) -> bool:
        """Tell whether wait_for_all holds and is not described. corosync 3.1.7 reads it only when it starts."""
        flags = corosync_quorumtool.query(self._host, timeout=self._wanted.query_timeout_s).flags
        return "WaitForAll" in flags and not self._wanted.description.quorum.wait_for_all

    def _is_online(self, name: str) -> bool:
        """Tell whether a node's Pacemaker has joined; with corosync alone it is online, and pending."""
        return any(node.name == name and node.is_online and not node.is_pending for node in self._live.status.nodes)

    # ------------------------------------------------------------------ checks

    def _host_errors(self, path: str) -> Iterator[str]:
        """Yield why the host is not the new one, or the old one may still run."""
        node = self._node
        survey = self._survey
        listed = corosync_nodes.find_nodes(self._conf)
        is_continued = survey.joins == self._mark
        seen = self._live.status.node(self._node)
        if survey.joins and not is_continued:
            yield f"{node}: kvmha node {survey.joins.partition(' ')[2]} was interrupted (run that again)"
        elif self._verb == REPLACE and node not in listed:
            yield with_remedy(f"{node}: not a node of the cluster", advise(("kvmha", "node", "add", node, path)))
        elif node in self._hosts.list_hosts(MEMBER) and not is_continued:
            remedy = (
                advise(f"kvmha pool repair {node}", condition="if it has new disks, run")
                + "; to renew its files, run "
                + advise(("kvmha", "cluster", "setup", path))
            )
            if not self._is_online(node):
                remedy = (
                    "to let it join, run "
                    + advise("systemctl start pacemaker", node=node, place="there")
                    + "; "
                    + remedy
                )
            yield with_remedy(f"{node}: has the cluster's configuration, so it is not a new host", remedy)
        elif self._verb == ADD and node in listed and not is_continued:
            yield with_remedy(
                f"{node}: is a node of the cluster already",
                "for a new host, run " + advise(("kvmha", "node", "replace", node, path)),
            )
        elif node in listed and "corosync" not in self._own_daemons() and self._is_in_ring(listed[node]):
            yield f"{node}: the old host is still a member, beside the new one (switch it off, and keep it off)"
        elif seen is not None and seen.is_unclean:
            remedy = advise(f"stonith_admin --confirm {node}", condition="make sure that it has no power, then:")
            yield with_remedy(f"{node}: the old host is lost and not fenced, so it may still run guests", remedy)

    def _own_daemons(self) -> frozenset[str]:
        """Return what runs on the host for this cluster; a placeholder's daemons do not count."""
        return frozenset() if self._node in self._hosts.list_hosts(BARE) else self._survey.active

    def _is_in_ring(self, section: corosync_conf.Section) -> bool:
        members = corosync_quorumtool.query(self._host, timeout=self._wanted.query_timeout_s).members
        return self._is_online(self._node) or any(member.id == section.value("nodeid") for member in members)

    def _cluster_errors(self, path: str) -> Iterator[str]:
        """Yield why the cluster cannot take the host in."""
        node = self._node
        listed = corosync_nodes.find_nodes(self._conf)
        described = corosync_nodes.find_nodes(self._wanted.corosync)
        if not self._live.status.is_quorate:
            yield with_remedy(
                "no quorum",
                advise("kvmha quorum", "says why"),
                "docs/troubleshooting.md has the steps for a node that is alone",
            )
        for name in self._others:
            if name not in listed or not self._is_online(name) or name not in self._hosts.list_hosts(MEMBER):
                yield f"{name}: not online in the cluster (all other nodes must be online)"
        if node in listed:
            for key, address in listed[node].values:
                # A name stands for whatever it is resolved to.
                is_address = key.startswith("ring") and (":" in address or address.replace(".", "").isdigit())
                if is_address and address != described[node].value(key):
                    yield (
                        f"{node}: has the address {address} in the cluster (give the new host the "
                        "address of the old one)"
                    )
            return
        # The ids of DRBD 9 follow from them too.
        if list(described)[-1] != node and corosync_nodes.find_other_ids(self._conf, self._wanted.corosync):
            yield f"{node}: not the last node in {path} (a new node comes last: the order gives the nodes their ids)"
        elif any(section.value("nodeid") == described[node].value("nodeid") for section in listed.values()):
            yield f"{node}: its id {described[node].value('nodeid')} is taken (give it another one in {path})"
        links = _list_links(listed[self._shell.here])
        if _list_links(described[node]) != links:
            yield f"{node}: has other links than the cluster (expected {', '.join(links)})"
        if new_cluster.quorum_device_host(self._conf):
            yield with_remedy(
                "the cluster has a quorum device, set up for two nodes",
                "remove it first: " + advise("pcs quorum device remove"),
            )

    # ------------------------------------------------------------------- steps

    def _prepare(self) -> None:
        """Give the host all that it needs before Pacemaker starts there, and the cluster its fence devices."""
        hosts = self._hosts
        node = self._node
        options = self._hosts.options
        if hosts.announce(f"copy the cluster's keys and /etc/kvmha to {node}"):
            self._shell.run(node, UNPACK, given=self._shell.run(self._shell.here, PACK_CLUSTER_FILES))
            self._copy_drbd_secret()
            units = self._shell.run(self._shell.here, LIST_UNITS).split()
            self._shell.run(node, ENABLE_UNITS, *units)
        hosts.authenticate_pcs()
        hosts.enable_sbd([node])
        if hosts.announce(f"make sure that {node} can be fenced"):
            apply_steps.ApplyRun(self._host, self._wanted, options).prepare_node(node)
        live = self._live.refresh_cib().records
        if self._wanted.description.pools and hosts.announce(f"prepare the pools on {node}"):
            pools = ClusterPools(self._live, self._wanted.description, options.progress)
            try:
                for problem in repair_node(pools, node).problems:
                    options.warn(problem)
            except UserError as error:
                raise apply_steps.ApplyError(f"{node} is set up, but has not joined: {error}") from None
        if not options.is_dry_run:
            self._require_own_replicas(live)

    def _copy_drbd_secret(self) -> None:
        """Give the host the secret that the members ask for, whichever version of kvmha it has."""
        if self._wanted.description.uses_drbd and (secret := shared_secret.read(self._host)):
            shared_secret.install(self._shell.access.host_of(self._node), secret)

    def _require_own_replicas(self, live: cib.Cib) -> None:
        """Stop at the resources of the field drbd: kvmha has not made their disks, and so does not write on them."""
        node = self._node
        in_pools = pool_disks.read(live)
        own = (each for each in self._wanted.description.drbd if each.name not in in_pools)
        names = [each.name for each in own if node in (each.nodes or (node,)) and node not in each.diskless]
        missing = self._shell.run(node, LIST_WITHOUT_METADATA, *names).split() if names else []
        if missing:
            option = "" if self._wanted.description.replication.version == "8.4" else "--max-peers=2 "
            remedy = (
                advise(
                    f"drbdadm create-md {option}{' '.join(missing)}",
                    node=node,
                    condition="create their disks there, then run",
                )
                + "; and run this again"
            )
            raise apply_steps.ApplyError(with_remedy(f"{node}: no replica of {', '.join(missing)}", remedy))

    def _start(self) -> None:
        """Give the host its corosync.conf, tell the members of a new one, and start the cluster there."""
        hosts = self._hosts
        node = self._node
        if hosts.options.is_dry_run:
            hosts.announce(f"start the cluster on {node}")
            return
        self._shell.run(node, by_ssh.WRITE_CONF, given=corosync_nodes.add_node(self._conf, self._wanted.corosync, node))
        if self._verb == ADD:
            hosts.announce(f"add {node} to corosync.conf: from now on, quorum takes two of three nodes")
            for name in self._others:
                text = corosync_nodes.add_node(hosts.surveys[name].conf, self._wanted.corosync, node)
                self._shell.run(name, by_ssh.WRITE_CONF, given=text)
            by_ssh.reload_corosync(self._host)
        by_ssh.start_nodes(self._host, self._wanted, (node,), hosts.options.progress)


def _list_links(section: corosync_conf.Section) -> list[str]:
    return sorted(key for key, _value in section.values if key.startswith("ring"))
