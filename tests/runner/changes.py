"""The real tests that a change touches, for ./dev test --changed and --release."""

from __future__ import annotations

import subprocess
from fnmatch import fnmatch

# What is changed, and its tests: patterns below tests/, without "test_" and ".py". A folder without its own line has
# that of the folder above. What all features use, such as cli, policy and tools, has a sample: only --all has the rest.
TESTS = {
    "kvmha/": "lab/acceptance lab/upgrade",
    "kvmha/actions/admission/": "lab/guest_commands lab/balance",
    "kvmha/actions/backup_store/": "backups/* site/* zoo/* contract/backup_* unit/features/backup/store lab/*backup* "
    "lab/disaster",
    "kvmha/actions/command_frame/": "sim/meetings sim/dry_runs sim/tasks_of_timers disks/* lab/claims",
    "kvmha/actions/guest_config/": "zoo/* backups/recovery lab/guest_* lab/cluster_definitions",
    "kvmha/actions/guest_data/": "backups/* zoo/* contract/backup_* lab/*backup* lab/image_snapshots "
    "lab/drbd/snapshot*",
    "kvmha/actions/images/": "zoo/installation lab/guest_create",
    "kvmha/actions/pools/": "disks/* backups/ceph_pool lab/pool_upkeep lab/drbd/*pool* lab/drbd/week "
    "*/thin_disks */large_replicas contract/metadata_dump",
    "kvmha/actions/replication/": "lab/drbd/commands lab/drbd/losses lab/drbd/written_apart "
    "lab/drbd/large_replicas sim/replica_comparison",
    "kvmha/actions/sandbox/": "contract/backup_proof backups/try site/rehearse lab/*backup*",
    "kvmha/actions/status/": "contract/status_generated unit/actions/status/*browser lab/remedies lab/log_and_page",
    "kvmha/alert/": "lab/cold_start lab/pacemaker_alerts",
    "kvmha/cli/": "lab/*stories lab/remedies lab/guest_daily",
    "kvmha/cluster/check/": "contract/layouts lab/cluster_check lab/host_check lab/contract_in_node "
    "lab/drbd/host_mistakes",
    "kvmha/cluster/description/": "contract/templates lab/contract_in_node lab/booth lab/ipsec lab/containers lab/soak",
    "kvmha/cluster/downtime/": "lab/incidents lab/drill",
    "kvmha/cluster/facts/": "contract/layouts lab/cluster_check",
    "kvmha/cluster/html/": "unit/*browser unit/features/update/report_page lab/log_and_page",
    "kvmha/cluster/state/": "contract/status_generated lab/host_check lab/remedies",
    "kvmha/cluster/whatif/": "lab/whatif lab/scheduler/* contract/quorum lab/survivor lab/rack_splits",
    "kvmha/features/adopt/": "lab/adopt lab/pcs_cluster",
    "kvmha/features/apply/": "lab/apply* lab/getting_started* lab/drbd/getting_started* lab/drbd/nodes "
    "lab/drbd/upgraded_pair lab/played_quorum lab/drbd/pair_watchdogs sim/mains contract/other_systems",
    "kvmha/features/backup/": "backups/* zoo/* contract/backup_* lab/*backup* lab/drbd/snapshot* */thin_disks",
    "kvmha/features/drill/": "unit/features/drill/*browser lab/drill* lab/drbd/*drills lab/rack sim/fence_proofs",
    "kvmha/features/guests/": "disks/* zoo/* backups/clone backups/renamed_guest lab/guest_* lab/disks "
    "lab/cockpit_template "
    "lab/cluster_definitions lab/ordinary_work",
    "kvmha/features/imports/": "contract/import_* lab/guest_import zoo/under_kvm",
    "kvmha/features/incidents/": "lab/incidents",
    "kvmha/features/metrics/": "lab/metrics lab/monitoring",
    "kvmha/features/migration/": "lab/*migrat* lab/balance zoo/unequal_hosts",
    "kvmha/features/power/": "lab/*shutdown lab/background_work lab/cold_start lab/drbd/blackout lab/drbd/pair_data",
    "kvmha/features/reconcile/": "lab/cluster_watch lab/outdated* lab/ordinary_work lab/silence lab/balance "
    "lab/drbd/full_pool",
    "kvmha/features/restore/": "backups/* zoo/* lab/backup lab/disaster",
    "kvmha/features/site/": "site/* contract/nsupdate_hook backups/last_backup lab/*site* lab/drbd/second_site",
    "kvmha/features/snapshots/": "backups/image_snapshots backups/ceph_pool zoo/* lab/image_snapshots "
    "lab/drbd/snapshot* backups/undo",
    "kvmha/features/update/": "unit/features/update/report_page lab/update lab/upgrade_from_*",
    "kvmha/firmware/": "lab/firmware zoo/*",
    "kvmha/lab/": "lab/lab lab/debian_13 lab/failover lab/invariants lab/main_story lab/rack* lab/*vagrant*",
    "kvmha/nodes/": "lab/apply_by_ssh lab/log_and_page lab/logins",
    "kvmha/ocf/": "lab/acceptance",
    "kvmha/policy/": "contract/quorum contract/status_generated lab/scheduler/* sim/*",
    "kvmha/resources/": "lab/acceptance lab/failover",
    "kvmha/resources/drbd/": "lab/drbd/agent lab/drbd/faults lab/drbd/power_cuts lab/drbd/story lab/drbd/tie_breaker "
    "lab/drbd/failed_migrations lab/drbd/pair_late_fencing lab/drbd/pair_migrations lab/drbd/pair_resyncs "
    "lab/drbd/selinux sim/held_roles shell_agents/replica",
    "kvmha/resources/floating_ip/": "contract/floating_ip_drills lab/floating_ip* shell_agents/address",
    "kvmha/resources/virtual_domain/": "zoo/* contract/stalled_ceph lab/virtual_domain lab/stop lab/start_checks "
    "contract/guest_resets shell_agents/guest lab/identity lab/health lab/needless_restarts lab/migration* "
    "lab/modular_libvirt lab/zoo lab/drbd/stock_*",
    "kvmha/storage/": "contract/stalled_ceph lab/health lab/start_checks */thin_disks",
    "kvmha/tools/": "zoo/* lab/contract_in_node lab/debian_13",
    "kvmha/tools/drbd/": "lab/drbd/agent lab/drbd/commands lab/drbd/secret",
    "kvmha/tools/network/": "contract/vlan_bridges contract/guest_ports zoo/* lab/contract_in_node lab/debian_13",
    "kvmha/tools/restic/": "backups/* unit/features/backup/store",
    "kvmha/trace/": "contract/trouble_tools sim/debug",
    "agents/": "lab/acceptance",
    "cluster-templates/": "contract/templates lab/contract_in_node lab/failover lab/rendered_scripts",
    "cockpit/": "lab/cockpit* contract/page_programs unit/cockpit_remedies",
    "handlers/": "lab/drbd/faults",
    "packaging/": "contract/packages lab/package_split lab/upgrade* lab/release_upgrade lab/site_upgrade "
    "lab/drbd/agents_alone",
    "packaging/ansible/": "lab/ansible",
    "packaging/firewalld/": "contract/other_systems contract/packages",
    "packaging/manual/": "contract/packages unit/manual_search",
    "packaging/prometheus/": "contract/recorded_metrics lab/monitoring",
    "packaging/selinux/": "lab/drbd/selinux contract/packages",
    "tests/sim/tools/": "sim/* lab/*played_*",
    "vagrant/": "lab/*vagrant* lab/drbd/under_kvm",
}


def list_changes(checkout, revision):
    """Return the files that differ from where HEAD and the revision have parted, committed or not."""
    paths = []
    for words in (
        ("diff", "--name-only", "--no-renames", "--merge-base", revision, "--"),
        ("ls-files", "--others", "--exclude-standard"),
    ):
        paths += run_git(checkout, *words).splitlines()
    return paths


def run_git(checkout, *words):
    """Return what git prints. Raises ValueError with git's words if it fails."""
    argv = ("git", "-c", f"safe.directory={checkout}", *words)
    done = subprocess.run(argv, cwd=checkout, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stderr.strip())
    return done.stdout.strip()


def select_files(changes, files):
    """Return those files of tests that are changed, or that the table has for a changed file."""
    folders = {max(filter(path.startswith, TESTS), key=len, default="") for path in changes} - {""}
    patterns = [pattern for folder in folders for pattern in TESTS[folder].split()]
    return [file for file in files if file in changes or any(is_match(file, pattern) for pattern in patterns)]


def is_match(file, pattern):
    return fnmatch(file.removeprefix("tests/").replace("/test_", "/").removesuffix(".py"), pattern)
