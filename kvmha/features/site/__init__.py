"""kvmha site: replicas from the backups of another cluster, their rehearsal, and the switch in both directions.

A guest usually runs at its *home*. The *standby* site pulls its backups, and keeps a *replica*: disks that hold the
newest one. The two sites share no quorum and no fencing, and the link between them may break at any moment. So each
keeps a record of its own, and writes it before the step that it allows. Any command can be typed again.

The standby's record is a ``policy.site.Replica``, with a state, and a stage within that:

    state      stage     what holds                                           who may run the guest
    ---------  --------  ---------------------------------------------------  ---------------------
    replica              pulls update the disks                               the home
    taking               the home is asked to stop it, and to back it up      the home, until it has stopped it
    taken      started   the disks hold that last backup, and it was started  the standby
    taken      served    its service has answered: the switch is complete     the standby
    returning  started   the home's disks get most of its data while it runs  the standby
    returning  stopping  it is stopped for its last backup                    neither
    returning  released  the home has that backup, or it is kept aside        the home
    returning  undone    it has never run here, so nothing is to be written   the home
    replica              the home has started it

``switch`` goes from replica to served, and ``way_back`` from any later row to the last. A guest that is released or
undone is *given up*. ``lost`` goes to taken without the home, once a person has accepted the loss of data.

The home's record is a ``policy.site_switch.Absence``, and ``home`` has its steps. While a guest is *away*, the home's
cluster keeps it stopped: it is *held*. Before the way back overwrites its disks, what only they have is *kept aside* in
a protected backup. ``watch`` asks the standby what it has taken, for a home that was declared lost and is back.
``reclaim`` starts guests at home without the standby.

Each switch of a guest has a number, its *turn*, which only grows. Every request and answer names it, so one that comes
late changes nothing. A guest runs at both sites only after a person has declared a site lost that is not. Both then
record that it is active *twice* (``double_run``), until the home stops it, or a person chooses whose data to keep.
"""
