"""Which test tells the story of each verb, on a lab or on a private libvirt.

A unit test holds this to the parser and to the marks, and a story on a lab fails unless it has typed its verbs.
"""

from __future__ import annotations

STORIES = {
    "lab/test_short_stories.py::test_a_guest_of_the_shell_agent": "adopt",
    "lab/test_backup_schedule.py::test_the_service_backs_up": "backup status, backup list",
    "lab/test_balance.py::test_a_guest_goes_home": "balance",
    "lab/test_claims.py::test_a_claim_is_seen": "tasks",
    "lab/test_cluster_check.py::test_what_is_broken_by_hand": "cluster check, cluster facts",
    "lab/test_cold_start.py::test_a_blackout": "cluster shutdown, cluster start",
    "lab/test_disks.py::test_disks_are_added": "disk add, disk list, disk move, disk remove",
    "lab/test_drill.py::test_a_power_cut_is": (
        "drill run, drill report, drill history, fence prove, whatif, rto, incidents, report"
    ),
    "lab/test_drill.py::test_what_may_not_be": "drill list, drill plan",
    "lab/test_guest_clone.py::test_a_running_guest_is_copied": "guest clone",
    "lab/test_guest_commands.py::test_a_domain_of_libvirt": "guest add, guest remove",
    "lab/test_guest_create.py::test_a_guest_is_installed": "image add, image list, image remove",
    "lab/test_guest_create.py::test_a_guest_is_made_in_a_pool": "guest create, guest set, guest list",
    "lab/test_guest_daily.py::test_a_guest_is_added": (
        "guest start, guest stop, guest restart, guest console, guest rename"
    ),
    "lab/test_guest_import.py::test_a_guest_of_proxmox": "guest import",
    "lab/test_host_check.py::test_nothing_is_wrong": "host check",
    "lab/test_image_snapshots.py::test_a_guest_moves": (
        "snapshot create, snapshot list, snapshot restore, snapshot remove"
    ),
    "lab/test_lab.py::test_status_shows": "lab",
    "lab/test_log_and_page.py::test_a_move_is_told": "log",
    "lab/test_main_story.py::test_a_guest_migrates": "migrate",
    "lab/test_migrate_and_drain.py::test_a_node_is_drained": "drain, undrain",
    "lab/test_migrate_and_drain.py::test_what_was_decided": "preflight, decisions, replay",
    "lab/test_pool_upkeep.py::test_a_pool_that_fills_up": "pool list, metrics",
    "lab/test_pool_upkeep.py::test_only_a_disk": "pool prune",
    "lab/test_remedies.py::test_a_paused_guest": "guest pause, guest resume",
    "lab/test_remedies.py::test_what_was_set_and_forgotten": "status",
    "lab/test_short_stories.py::test_a_change_of_the_description": "cluster apply, cluster diff, cluster show",
    "lab/test_short_stories.py::test_a_definition_is_edited": (
        "guest edit, guest take, guest log, guest undo, guest show"
    ),
    "lab/test_short_stories.py::test_a_guest_gets_a_medium": "guest cdrom, guest nic, guest bridges",
    "lab/test_short_stories.py::test_a_guest_is_exported": "export",
    "lab/test_short_stories.py::test_a_guest_that_runs_twice": "double-run",
    "lab/test_short_stories.py::test_an_alert_that_is_held_back": "alerts",
    "lab/test_short_stories.py::test_quorum": "quorum",
    "lab/test_short_stories.py::test_the_files_that_a_node_renders": "cluster render",
    "unit/test_installation.py::test_a_linked_agent_runs": "install-agents",
    "lab/test_short_stories.py::test_the_load": "guest load",
    "lab/test_short_stories.py::test_the_running_cluster_is_described": "cluster describe",
    "lab/test_update.py::test_a_node_is_drained": "update plan, update run, update status",
    "lab/drbd/test_getting_started_pair.py::test_getting_started": (
        "cluster setup, disk grow, drbd status, drbd sync, survivor"
    ),
    "backups/test_maintenance.py::test_damage_is_found": "backup verify, backup remove",
    "backups/test_recovery.py::test_a_new_cluster_gets_all": "backup run, backup describe, backup restore",
    "backups/test_renamed_guest.py::test_backups_until_the_rename": "backup prune",
    "backups/test_restore.py::test_backups_of_the_format_before": "backup prove",
    "backups/test_try.py::test_copies_reach_each_other": "guest try",
    "site/test_pull.py::test_a_replica_gets_the_newest": "site pull",
    "site/test_pull.py::test_forget_deletes": "site forget",
    "site/test_rehearse.py::test_replicas_answer_together": "site rehearse",
}
"""The verbs, by the file below tests/ and the beginning of the test's name. ``lab`` stands for all of its own."""

SLOW_STORIES = {
    "lab/test_getting_started.py::test_a_node_is_added": "node add, node remove",
    "lab/test_getting_started.py::test_a_host_that_was_replaced": "node replace",
    "lab/test_drill.py::test_a_drill_that_is_aborted": "drill abort",
    "lab/drbd/test_commands.py::test_a_split_brain": "drbd heal",
    "lab/drbd/test_commands.py::test_verify_finds": "drbd verify, drbd mend",
    "lab/drbd/test_losses.py::test_a_loss_that_is_accepted": "drbd promote",
    "lab/drbd/test_pools.py::test_two_guests_are_made": "pool repair",
    "lab/test_site.py::test_a_switch_and_the_way_back": "site status, site switch, site back, site watch",
    "backups/test_files.py::test_files_come_out": "backup files",
}
"""The exceptions: verbs whose real story needs a further lab, a fault or an appliance, and runs with --all."""

CALLED_BY_KVMHA = ("cluster watch", "site answer", "fence power-on")
"""What nobody types: another node does in the stories above, or a service at each boot."""


def list_verbs(table):
    """Return all verbs of a table."""
    return [verb for verbs in table.values() for verb in verbs.split(", ")]


def find_untyped(test_id, commands):
    """Return the verbs of a test's story that are in none of these command lines."""
    own = {story: verbs for story, verbs in STORIES.items() if test_id.startswith(f"tests/{story}")}
    lines = [f"{line.replace(';', ' ')} " for line in commands if "kvmha" in line]
    return [verb for verb in list_verbs(own) if verb != "lab" and not any(f" {verb} " in line for line in lines)]
