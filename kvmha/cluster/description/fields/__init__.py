"""The fields of cluster.yaml: the only place where each is named, explained, and validated by itself.

Rules across fields are in ``kvmha.cluster.description.validation``.
"""

from __future__ import annotations

from kvmha.cluster.description import parsers
from kvmha.cluster.description.fields.backup import BACKUP, SNAPSHOTS
from kvmha.cluster.description.fields.new_guests import NEW_GUESTS
from kvmha.cluster.description.fields.nodes import LINKS, NETWORK, NODE, QUORUM, SBD, TIMING
from kvmha.cluster.description.fields.pools import POOL
from kvmha.cluster.description.fields.power import POWER
from kvmha.cluster.description.fields.records import (
    Alert,
    Backup,
    Booth,
    ClusterDescription,
    DrbdResource,
    FenceDevice,
    FloatingIP,
    Guest,
    GuestBackup,
    Hosts,
    Migration,
    Network,
    NewGuests,
    Node,
    Pool,
    Power,
    Quorum,
    QuorumDevice,
    Replication,
    Sbd,
    Service,
    Site,
    Snapshots,
    Ticket,
    Timing,
)
from kvmha.cluster.description.fields.resources import (
    ALERT,
    BOOTH,
    DRBD,
    FLOATING_IP,
    GUEST,
    HOSTS,
    MIGRATION,
    REPLICATION,
)
from kvmha.cluster.description.fields.site import SITE
from kvmha.cluster.description.yaml_reader import Field
from kvmha.policy.site import SiteSettings

BY_PACEMAKER = "written by Pacemaker itself (leave it out)"

CLUSTER = (
    Field(name="cluster", parse=parsers.cluster_name, required=True,
          help="The cluster's name.",
          expects="at most 32 letters, digits, _ and -"),
    Field(name="nodes", shape="records", inner=NODE, make=Node, required=True,
          help="The hosts, two or three of them.",
          expects="a list of nodes"),
    Field(name="quorum", shape="fields", inner=QUORUM, make=Quorum,
          help="How the nodes find out whether they are the majority.",
          expects="the fields device and wait_for_all"),
    Field(name="timing", shape="fields", inner=TIMING, make=Timing,
          help="How fast a node counts as lost.",
          expects="the field token"),
    Field(name="network", shape="fields", inner=NETWORK, make=Network,
          help="How corosync uses its links.",
          expects="the fields link_mode, mtu, crypto_cipher and crypto_hash"),
    Field(name="sbd", shape="fields", inner=SBD, make=Sbd, optional=True,
          help="Fencing by a poison pill on a shared disk, or by the watchdog alone; in addition to the nodes' "
          "devices or instead of them.",
          expects="devices and watchdog of sbd"),
    Field(name="properties", shape="options", default={},
          help="Further properties of the cluster, or other values for those that the templates set; as "
          "`pcs property describe` shows them.",
          expects="names and values of cluster properties",
          taken=(("dc-version", BY_PACEMAKER), ("cluster-infrastructure", BY_PACEMAKER),
                 ("have-watchdog", BY_PACEMAKER), ("last-lrm-refresh", BY_PACEMAKER),
                 ("cluster-name", "already given by the field cluster (leave it out)"),
                 ("migration-limit", "already given by the field migration.limit (leave it out)"),
                 ("stonith-watchdog-timeout", "already given by the field sbd.stonith_watchdog_timeout (leave it "
                                              "out)"),
                 ("fencing-watchdog-timeout", "already given by the field sbd.stonith_watchdog_timeout (leave it "
                                              "out)"))),
    Field(name="resource_defaults", shape="options", default={},
          help="Further meta attributes that all resources get, or other values for those that the templates set.",
          expects="names and values of meta attributes"),
    Field(name="migration", shape="fields", inner=MIGRATION, make=Migration,
          help="How guests migrate between the nodes.",
          expects="the fields transport, suffix, bandwidth and limit"),
    Field(name="replication", shape="fields", inner=REPLICATION, make=Replication,
          help="What all DRBD resources have in common.",
          expects="fields such as version, protocol and link"),
    Field(name="drbd", shape="records", inner=DRBD, make=DrbdResource, default=(),
          help="Replicated disks that are set up by hand; those of a pool are not listed.",
          expects="a list of DRBD resources"),
    Field(name="guests", shape="records", inner=GUEST, make=Guest, default=(),
          help="The guests that Pacemaker runs.",
          expects="a list of guests"),
    Field(name="floating_ips", shape="records", inner=FLOATING_IP, make=FloatingIP, default=(),
          help="The addresses that Pacemaker moves between the nodes.",
          expects="a list of floating IPs"),
    Field(name="alerts", shape="records", inner=ALERT, make=Alert, default=(),
          help="Programs that Pacemaker calls on events.",
          expects="a list of alerts"),
    Field(name="booth", shape="fields", inner=BOOTH, make=Booth, optional=True,
          help="A second site: tickets that only one of the clusters holds at a time.",
          expects="here, sites and tickets"),
    Field(name="hosts", shape="fields", inner=HOSTS, make=Hosts,
          help="Settings of every node beside the cluster's own.",
          expects="fields such as time_servers and hugepages"),
    Field(name="backup", shape="fields", inner=BACKUP, make=Backup, optional=True,
          help="Backups of all guests. Without it none are made.",
          expects="the field repository"),
    Field(name="snapshots", shape="fields", inner=SNAPSHOTS, make=Snapshots, optional=True,
          help="Local snapshots of the guests' disks: DRBD on thin volumes, qcow2 and RBD.",
          expects="the fields every, keep and images"),
    Field(name="pools", shape="records", inner=POOL, make=Pool, default=(),
          help="Where kvmha makes the disks of guests. The first pool is the default.",
          expects="a list of pools"),
    Field(name="site", shape="fields", inner=SITE, make=SiteSettings, optional=True,
          help="A second site that keeps site replicas of a cluster's guests from its backups.",
          expects="the fields of and repository, or standby and hosts"),
    Field(name="power", shape="fields", inner=POWER, make=Power, optional=True,
          help="The UPS whose low battery shuts the cluster down.",
          expects="the field ups"),
    Field(name="new_guests", shape="fields", inner=NEW_GUESTS, make=NewGuests, optional=True,
          help="What guest create and guest import give a guest. No guest that exists is changed.",
          expects="the fields cpu and machine"),
)  # fmt: skip

__all__ = [
    "CLUSTER", "LINKS", "Alert", "Backup", "Booth", "ClusterDescription", "DrbdResource", "FenceDevice", "FloatingIP",
    "Guest", "GuestBackup", "Hosts", "Migration", "Network", "Node", "Pool", "Quorum", "QuorumDevice", "Replication",
    "Sbd", "Service", "Site", "Snapshots", "Ticket", "Timing", "NewGuests",
]  # fmt: skip
