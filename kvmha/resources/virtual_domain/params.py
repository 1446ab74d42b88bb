"""The parameters of ocf:kvmha:VirtualDomain."""

from __future__ import annotations

from kvmha.ocf.spec import Param

_JUDGED = ("running", "degraded", "failed")
"""What a state may count as: running (0), degraded (190) or failed (1)."""


def _judgement_param(name: str, default: str, shortdesc: str, longdesc: str, *more: str) -> Param:
    """Return the row of a parameter that says how a state is judged."""
    results = (
        "running (0); degraded (190: it keeps running, and the cluster shows the reason); failed (1: it is recovered)"
    )
    longdesc = f"{longdesc} Values: {results}."
    return Param(name=name, default=default, choices=(*_JUDGED, *more), shortdesc=shortdesc, longdesc=longdesc)


# In the order in which help pages show them: who, start, health, stop, migration.
PARAMS = (
    Param(
        name="config",
        identity=True,
        unique_group="config",
        shortdesc="Path of the guest's libvirt XML definition",
        longdesc="""Absolute path of the guest's libvirt XML definition. The file must be readable on every node
        that may run the guest. The guest runs as a transient domain. Set either config or domain. Give the
        definition a UUID: it distinguishes a second copy of the guest from the first. Without one, libvirt creates
        a new UUID at every start, and only the name identifies the guest. An emulated TPM keeps its content after a
        stop only with persistent_state='yes' in its backend element; a start without it, or with 'no', is refused.
        The file is read at start. After that the agent remembers the guest's identity, so that monitor and stop
        work without the file.""",
    ),
    Param(
        name="domain",
        identity=True,
        unique_group="domain",
        shortdesc="Name or UUID of a persistent domain",
        longdesc="""Name or UUID of a persistent domain, instead of config. It must be defined in libvirt on every
        node that may run the guest. Its autostart must be off: the cluster decides where it runs. With
        definition=cluster: the name of the guest.""",
    ),
    Param(
        name="definition",
        choices=("", "cluster"),
        shortdesc="Start the guest from the definition that the cluster keeps",
        longdesc="""Where the guest's definition is kept. cluster: in the cluster's configuration, for all nodes (kvmha
        guest add). domain is then the guest's name, and no node needs a file or a persistent domain. The guest runs as
        a transient domain. A persistent domain of the same name is not used, and the monitor reports it. Empty: the
        definition is that of config or domain.""",
    ),
    Param(
        name="hypervisor",
        default="qemu:///system",
        choices=("qemu:///system", "qemu:///session"),
        identity=True,
        shortdesc="Libvirt connection URI of this node",
        longdesc="""Libvirt connection URI of this node. Only the QEMU driver is supported. qemu:///system reaches
        libvirtd and virtqemud alike.""",
    ),
    Param(
        name="peer_check",
        default="true",
        kind="boolean",
        shortdesc="Ask the other nodes before a start",
        longdesc="""Before a start, ask libvirt on every other online node whether the guest runs there, and refuse
        to start a second copy. The connection is that of a migration (migration_transport, remoteuri). If a node's
        libvirt does not answer, what the cluster knows of that node counts. Nodes that are fenced or off are not
        asked. While a node is lost, the start is refused until that node is fenced, back, or confirmed to be off
        (kvmha cluster start --without). This holds with fencing off, too.""",
    ),
    Param(
        name="memory_check",
        default="true",
        kind="boolean",
        shortdesc="Refuse a start without enough free memory",
        longdesc="""Refuse to start the guest if this node has not enough free memory, or not enough free huge
        pages. Set it to false where memory is overcommitted on purpose.""",
    ),
    Param(
        name="overlay_check",
        default="true",
        kind="boolean",
        shortdesc="Refuse a start from an image that has a newer overlay",
        longdesc="""Refuse to start the guest from an image that is the backing file of a newer one in the same
        folder. After an external snapshot the guest writes to the newer image, and a start from the older one would
        lose that data. Set it to false to go back to the snapshot on purpose.""",
    ),
    Param(
        name="start_resources",
        default="false",
        kind="boolean",
        shortdesc="Start the guest's storage pools and networks",
        longdesc="""Start the libvirt storage pools and networks that the definition names, if they are not active:
        on this node before a start, and on the target before a migration.""",
    ),
    Param(
        name="drbd_resources",
        shortdesc="The DRBD resources that the guest holds",
        longdesc="""Names of DRBD resources, separated by spaces, that a plain clone of ocf:kvmha:DRBD brings up. The
        start promotes them all or none, the stop demotes them, and a migration promotes the target for its time.
        Leave out those that a promotable clone promotes.""",
    ),
    Param(
        name="backingfile",
        shortdesc="Base image of a guest on a copy-on-write image",
        longdesc="""Absolute path of a base image. At start, a qcow2 image on top of it is created next to the
        definition, unless it is already there. Its name is the definition's, with the suffix .qcow2. The definition
        must name that image as the disk. With AppArmor the definition cannot be below /etc, where no guest may have
        an image.""",
    ),
    Param(
        name="stateless",
        default="false",
        kind="boolean",
        shortdesc="Create a new copy-on-write image at every start",
        longdesc="""Create a new copy-on-write image of backingfile at every start. The guest loses everything that
        it has written.""",
    ),
    Param(
        name="copyindirs",
        shortdesc="Folders copied into the guest's image before a start",
        longdesc="""Folders of the host, separated by spaces. virt-copy-in (libguestfs) copies them into / of the
        guest's image whenever the image of backingfile is created.""",
    ),
    Param(
        name="snapshot",
        shortdesc="Folder in which a stopped guest's state is saved",
        longdesc="""Absolute path of a folder that every node can reach. Stop saves the guest's memory there as
        NAME.state instead of shutting the guest down. Start continues from that file and removes it. A state is
        used only once: if a start that had begun to use it is interrupted, the next start boots the guest.""",
    ),
    Param(
        name="autoset_utilization_cpu",
        default="false",
        kind="boolean",
        shortdesc="Write the number of virtual CPUs into the cluster's configuration",
        longdesc="""At start, and after a migration to this node, write the number of the guest's virtual CPUs to
        the resource's utilization attribute cpu, if it differs.""",
    ),
    Param(
        name="autoset_utilization_host_memory",
        default="false",
        kind="boolean",
        shortdesc="Write the guest's memory into the cluster's configuration as host_memory",
        longdesc="""At start, and after a migration to this node, write the guest's maximum memory in MiB to the
        resource's utilization attribute host_memory, if it differs.""",
    ),
    Param(
        name="autoset_utilization_hv_memory",
        default="false",
        kind="boolean",
        shortdesc="Write the guest's memory into the cluster's configuration as hv_memory",
        longdesc="The same as autoset_utilization_host_memory, for the utilization attribute hv_memory.",
    ),
    _judgement_param(
        "on_paused",
        "degraded",
        "Result for a guest that an administrator paused",
        "Result of the monitor for a guest that an administrator paused (virsh suspend).",
    ),
    _judgement_param(
        "on_ioerror",
        "resume",
        "Result for a guest paused by an I/O error",
        """Result of the monitor for a guest that QEMU paused because of a disk I/O error, such as lost
        storage. It applies only if the storage has space, and this node or another one can read the disk. Otherwise
        the guest stays paused, and is resumed when that is over. With resume, the guest is resumed once. It counts as
        failed if it is paused again before the next monitor, or if for a minute only other nodes can read the disk.""",
        "resume",
    ),
    _judgement_param(
        "on_pmsuspended",
        "degraded",
        "Result for a guest that suspended itself",
        "Result of the monitor for a guest that suspended itself (S3).",
    ),
    _judgement_param(
        "on_crashed",
        "failed",
        "Result for a guest that crashed",
        """Result of the monitor for a guest whose kernel panicked and that libvirt kept for inspection
        (on_crash=preserve).""",
    ),
    _judgement_param(
        "on_agent_silent",
        "degraded",
        "Result for a guest whose guest agent does not answer",
        """Result of monitors of depth 10 and more for a guest whose guest agent is connected and does not answer a
        ping. It counts as failed only after two monitors or more in a row, over 30 s at least, and never while the host
        is short of memory or I/O, or its storage is full or lost. After two restarts that have not helped
        it is degraded.""",
    ),
    Param(
        name="on_shutdown",
        default="restart",
        choices=("restart", "stop"),
        shortdesc="What follows a shutdown from inside the guest",
        longdesc="""What follows when the guest shuts itself down. restart: that is a failure, and the guest is
        recovered. stop: the monitor sets target-role=Stopped, as kvmha guest stop does.""",
    ),
    Param(
        name="service_probe",
        shortdesc="Address of the service inside the guest",
        longdesc="""tcp://HOST:PORT, which must accept a connection, or http://HOST:PORT/PATH, which must answer with a
        status below 400. Monitors of depth 20 (op monitor OCF_CHECK_LEVEL=20) ask it. The guest is degraded while the
        service fails, and failed when that has lasted for the monitor's timeout less 10 s, if it has ever answered.""",
    ),
    Param(
        name="monitor_scripts",
        shortdesc="Commands that check the service inside the guest",
        longdesc="""Absolute paths of commands, separated by spaces. Monitors of depth 20 run them one after the other,
        after service_probe. Each gets an equal share of the time that is left. The first one that fails counts as a
        failure of service_probe does, and its last output is the reason.""",
    ),
    Param(
        name="boot_timeout",
        kind="integer",
        minimum=0,
        default="300",
        shortdesc="Time in which the service may fail, s",
        longdesc="""Seconds after the guest's start on a node, its migration there, or its reboot, in which a failure
        of its service does not count: the guest may still be booting. For a guest that has waited for others, they
        count from the end of its wait.""",
    ),
    Param(
        name="force_stop",
        kind="boolean",
        default="false",
        shortdesc="Stop by cutting the guest's power",
        longdesc="""Stop by cutting the guest's power at once, without asking it to shut down. If this is false, the
        guest may take the time of the stop action, less a reserve, to shut down before its power is cut.""",
    ),
    Param(
        name="shutdown_mode",
        shortdesc="How the guest is asked to shut down",
        longdesc="""How the guest is asked to shut down: agent, acpi, initctl, signal or paravirt. Several modes,
        separated by commas, are tried in that order, each for its share of the time. Empty: agent if the guest has
        one that answers, then acpi. QEMU guests support agent and acpi. If libvirt refuses all modes that are
        named, acpi is tried last.""",
    ),
    Param(
        name="save_config_on_stop",
        default="false",
        kind="boolean",
        shortdesc="Save the guest's definition when it stops or migrates",
        longdesc="""Write the guest's definition to config when the guest stops or migrates, so that changes made
        with virsh survive. After virsh edit the domain is persistent, and other changes need --config. The file is
        replaced as a whole, only if the definition changed, and never if it defines another guest. Not allowed with
        domain, whose definition libvirt keeps.""",
    ),
    Param(
        name="sync_config_on_stop",
        default="false",
        kind="boolean",
        shortdesc="Copy the saved definition to the other nodes with csync2",
        longdesc="Save the definition as save_config_on_stop does. If the file was written, run csync2 -x on it.",
    ),
    Param(
        name="migration_transport",
        choices=("", "ssh", "tls", "tcp"),
        shortdesc="How the target's libvirt is reached for a live migration",
        longdesc="""How the target's libvirt is reached for a live migration: ssh, tls or tcp. Empty: libvirt's own
        choice. tcp has no encryption and no login: use it only on a network that only the cluster's nodes can
        reach.""",
    ),
    Param(
        name="migration_user",
        shortdesc="User name at the target's libvirt",
        longdesc="User name at the target's libvirt, with migration_transport=ssh. Empty: the agent's own user, root.",
    ),
    Param(
        name="migration_network_suffix",
        shortdesc="Suffix of the node names on the migration network",
        longdesc="""Suffix that turns a node's name into its name on the migration network. It is appended to the
        first label: with -mig, a migration to n2.example.org goes to n2-mig.example.org. The connection to the
        target's libvirt and the guest's memory both use that name. remoteuri replaces it for the connection,
        migrateuri for the memory.""",
    ),
    Param(
        name="remoteuri",
        shortdesc="Libvirt connection URI of the target",
        longdesc="""Libvirt connection URI of the target, such as qemu+ssh://root@%n/system. %n stands for the
        target's node name. It replaces the URI that is otherwise built from hypervisor, migration_transport,
        migration_user and migration_network_suffix.""",
    ),
    Param(
        name="migrateuri",
        shortdesc="Where the target receives the guest's memory",
        longdesc="""Libvirt migration URI: where the target receives the guest's memory, such as tcp://%n. %n stands
        for the target's node name, or for its name on the migration network if migration_network_suffix is set and
        remoteuri is not. A name that continues after %n, as in tcp://%n-ib, gets no suffix. migrateuri overrides
        migration_network_suffix, migrateport, and --migrateuri in migrate_options. If none of them names a host,
        the memory goes to the name or address at which the target's libvirt is reached, unless qemu.conf on the
        target sets migration_host or migration_address.""",
    ),
    Param(
        name="migrateport",
        kind="integer",
        minimum=1,
        maximum=65535,
        shortdesc="Port on which the target receives the guest's memory",
        longdesc="""Port on which the target receives the guest's memory. Not set: libvirt chooses a free port from
        its range (49152 to 49215), which two simultaneous migrations to one node need.""",
    ),
    Param(
        name="migration_mode",
        default="live",
        choices=("live", "hybrid", "cold"),
        shortdesc="Whether the guest may migrate live, and by post-copy",
        longdesc="""How the guest may migrate. live: its memory is copied while it runs. A migration that cannot
        finish within migration_downtime is aborted, and the guest keeps running. hybrid: the guest may also run on
        the target before all of its memory is there (post-copy). That always finishes, but the guest is lost if the
        network path or one of the two nodes fails in those seconds. cold: never live. kvmha migrate shuts the guest
        down and starts it on the target, and migrate_to refuses.""",
    ),
    Param(
        name="migration_schedule",
        default="default",
        choices=("gentle", "default", "impatient", "postcopy"),
        shortdesc="How hard a live migration is pushed",
        longdesc="""How hard a live migration is pushed when copying makes no progress. gentle: never throttles the
        guest. default: allows longer pauses, up to migration_downtime, and throttles a guest that writes too fast
        more and more (auto-converge). impatient: allows the whole pause at once, throttles hard, and gives up
        early. postcopy: copies once, then switches to post-copy; it needs migration_mode=hybrid. With hybrid, the
        other schedules switch to post-copy in the end, too.""",
    ),
    Param(
        name="migration_downtime",
        kind="integer",
        minimum=0,
        maximum=2_000_000,
        shortdesc="Limit of the guest's pause in a migration, ms",
        longdesc="""Longest planned pause of the guest at the end of a live migration, in milliseconds. A migration
        begins with a part of it and never gets more. Not set, or 0: 300 ms, QEMU's default.""",
    ),
    Param(
        name="migration_bandwidth",
        kind="integer",
        minimum=0,
        shortdesc="Limit of a migration's bandwidth, MiB/s",
        longdesc="""Limit of a live migration's bandwidth in MiB/s. Not set, or 0: the value of migration_speed,
        else libvirt's default.""",
    ),
    Param(
        name="migration_speed",
        kind="integer",
        minimum=0,
        shortdesc="The same as migration_bandwidth",
        longdesc="The name of migration_bandwidth in ocf:heartbeat:VirtualDomain.",
    ),
    Param(
        name="backup_on_move",
        default="abort",
        choices=("abort", "refuse"),
        shortdesc="What a live migration does with a running libvirt backup",
        longdesc="""What a live migration does if libvirt is making a backup of the guest (virsh backup-begin),
        no matter which program started it. libvirt does not migrate the guest during a backup. abort: the backup is
        aborted, and the log says so. refuse: the guest stays, and the migration fails.""",
    ),
    Param(
        name="migration_connections",
        kind="integer",
        minimum=1,
        maximum=255,
        default="1",
        shortdesc="Parallel connections of a migration",
        longdesc="""Number of parallel connections that carry the guest's memory, for a network path that is faster
        than one connection. More than one is not possible with migration_mode=hybrid.""",
    ),
    Param(
        name="migration_tls",
        kind="boolean",
        default="false",
        shortdesc="Encrypt the guest's memory during a migration",
        longdesc="""Encrypt the guest's memory with TLS during a migration. Both nodes need the certificates that
        libvirt gives to QEMU for migrations (migrate_tls_x509_cert_dir in qemu.conf). migration_transport=tls
        encrypts only the commands between the nodes.""",
    ),
    Param(
        name="migrate_options",
        shortdesc="Options of virsh migrate",
        longdesc="""Options of virsh migrate that are added to a live migration: --auto-converge, --postcopy,
        --parallel, --parallel-connections N, --compressed, --tls and others. %n in a value stands for the target's
        node name. Options that set the target, the guest's identity or a time limit are refused. The agent controls
        the migration itself. With --p2p the source's libvirt controls it: the guest may then run twice if the
        target's libvirt hangs, or the link breaks, for half a minute in the last step.""",
    ),
)
