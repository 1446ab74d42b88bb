"""The real tests that a change touches, for ./dev test --changed and --release."""

from __future__ import annotations

import subprocess
from fnmatch import fnmatch

# What is changed, and its tests: patterns below tests/, without "test_" and ".py". A folder without its own line has
# that of the folder above. What all features use, such as cli, policy and tools, has a sample: only --all has the rest.
TESTS = {
    "kvmha/": "lab/acceptance lab/upgrade",
    "kvmha/admission/": "lab/guest_commands lab/balance",
    "kvmha/adopt/": "lab/adopt lab/pcs_cluster",
    "kvmha/alert/": "lab/cold_start lab/pacemaker_alerts",
    "kvmha/apply/": "lab/apply* lab/getting_started* lab/drbd/getting_started* lab/drbd/nodes lab/drbd/upgraded_pair "
    "lab/played_quorum lab/drbd/pair_watchdogs sim/mains contract/other_systems",
    "kvmha/backup/": "backups/* zoo/* contract/backup_* lab/*backup* lab/drbd/snapshot*",
    "kvmha/changes/": "zoo/* backups/recovery lab/guest_* lab/cluster_definitions",
    "kvmha/check/": "contract/layouts lab/cluster_check lab/host_check lab/contract_in_node lab/drbd/host_mistakes",
    "kvmha/cli/": "lab/*stories lab/remedies lab/guest_daily",
    "kvmha/copies/": "contract/backup_proof backups/try site/rehearse lab/*backup*",
    "kvmha/description/": "contract/templates lab/contract_in_node lab/booth lab/ipsec lab/containers lab/soak",
    "kvmha/drill/": "unit/drill/*browser lab/drill* lab/drbd/*drills lab/rack sim/fence_proofs",
    "kvmha/facts/": "contract/layouts lab/cluster_check",
    "kvmha/firmware/": "lab/firmware zoo/*",
    "kvmha/gather/": "contract/status_generated lab/host_check lab/remedies",
    "kvmha/guest_data/": "backups/* zoo/* contract/backup_* lab/*backup* lab/image_snapshots lab/drbd/snapshot*",
    "kvmha/guests/": "disks/* zoo/* backups/clone backups/renamed_guest lab/guest_* lab/disks lab/cluster_definitions "
    "lab/ordinary_work",
    "kvmha/images/": "zoo/installation lab/guest_create",
    "kvmha/imports/": "contract/import_* lab/guest_import zoo/under_kvm",
    "kvmha/incidents/": "lab/incidents",
    "kvmha/lab/": "lab/lab lab/debian_13 lab/failover lab/invariants lab/main_story lab/rack*",
    "kvmha/metrics/": "lab/metrics lab/monitoring",
    "kvmha/migration/": "lab/*migrat* lab/balance zoo/unequal_hosts",
    "kvmha/nodes/": "lab/apply_by_ssh lab/log_and_page lab/logins",
    "kvmha/ocf/": "lab/acceptance",
    "kvmha/operations/": "sim/meetings disks/* lab/claims",
    "kvmha/outages/": "lab/incidents lab/drill",
    "kvmha/pages/": "unit/*browser unit/update/report_page lab/log_and_page",
    "kvmha/partitions/": "contract/quorum lab/survivor lab/rack_splits",
    "kvmha/policy/": "contract/quorum contract/status_generated lab/scheduler/* sim/*",
    "kvmha/pools/": "disks/* backups/ceph_pool lab/pool_upkeep lab/drbd/*pool* lab/drbd/week",
    "kvmha/power/": "lab/*shutdown lab/background_work lab/cold_start lab/drbd/blackout lab/drbd/pair_data",
    "kvmha/restore/": "backups/* zoo/* lab/backup lab/disaster",
    "kvmha/replication/": "lab/drbd/commands lab/drbd/losses lab/drbd/written_apart",
    "kvmha/repositories/": "backups/* site/* zoo/* contract/backup_* unit/backup/store lab/*backup* lab/disaster",
    "kvmha/resources/": "lab/acceptance lab/failover",
    "kvmha/resources/drbd/": "lab/drbd/agent lab/drbd/faults lab/drbd/power_cuts lab/drbd/story lab/drbd/tie_breaker "
    "lab/drbd/failed_migrations lab/drbd/pair_late_fencing lab/drbd/pair_migrations lab/drbd/pair_resyncs "
    "lab/drbd/selinux sim/held_roles shell_agents/replica",
    "kvmha/resources/floating_ip/": "contract/floating_ip_drills lab/floating_ip* shell_agents/address",
    "kvmha/resources/virtual_domain/": "zoo/* contract/stalled_ceph lab/virtual_domain lab/stop lab/start_checks "
    "contract/guest_resets shell_agents/guest "
    "lab/identity lab/health lab/needless_restarts lab/migration* lab/modular_libvirt lab/zoo lab/drbd/stock_*",
    "kvmha/site/": "site/* contract/nsupdate_hook backups/last_backup lab/*site* lab/drbd/second_site",
    "kvmha/snapshots/": "backups/image_snapshots backups/ceph_pool zoo/* lab/image_snapshots lab/drbd/snapshot*",
    "kvmha/status/": "contract/status_generated unit/status/*browser lab/remedies lab/log_and_page",
    "kvmha/storage/": "contract/stalled_ceph lab/health lab/start_checks",
    "kvmha/tools/": "zoo/* lab/contract_in_node lab/debian_13",
    "kvmha/tools/drbd/": "lab/drbd/agent lab/drbd/commands",
    "kvmha/tools/restic/": "backups/* unit/backup/store",
    "kvmha/trace/": "contract/trouble_tools sim/debug",
    "kvmha/update/": "unit/update/report_page lab/update",
    "kvmha/watch/": "lab/cluster_watch lab/outdated* lab/ordinary_work lab/silence lab/balance lab/drbd/full_pool",
    "kvmha/whatif/": "lab/whatif lab/scheduler/*",
    "agents/": "lab/acceptance",
    "cluster-templates/": "contract/templates lab/contract_in_node lab/failover lab/rendered_scripts",
    "cockpit/": "lab/cockpit* contract/page_programs unit/cockpit_remedies",
    "handlers/": "lab/drbd/faults",
    "kvmha/tools/network/": "contract/vlan_bridges contract/guest_ports zoo/* lab/contract_in_node lab/debian_13",
    "packaging/": "contract/packages lab/package_split lab/upgrade lab/release_upgrade lab/site_upgrade "
    "lab/drbd/agents_alone",
    "packaging/ansible/": "lab/ansible",
    "packaging/firewalld/": "contract/other_systems contract/packages",
    "packaging/selinux/": "lab/drbd/selinux contract/packages",
    "packaging/prometheus/": "contract/recorded_metrics lab/monitoring",
    "tests/sim/tools/": "sim/* lab/*played_*",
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
