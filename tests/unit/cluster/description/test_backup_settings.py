"""The sections backup and snapshots of cluster.yaml: what is read from them, and what each mistake is told."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import backup_settings, cluster_yaml, stored_description
from kvmha.cluster.description.cluster_yaml import DescriptionError
from kvmha.features.apply import apply_plan
from kvmha.policy.backups.backup_plan import BackupSettings, GuestBackupSettings
from kvmha.tools.pacemaker import cib

BEFORE = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], fencing: {agent: fence_ipmilan}}
guests:
  - {name: web1, config: /etc/web1.xml, backup: {every: 1h, freeze: no, without: [vdb]}}
  - {name: web2, config: /etc/web2.xml, backup: {every: never}}
  - {name: web3, config: /etc/web3.xml}
"""
FULL = f"""{BEFORE}\
backup:
  repository: sftp:backup@nas:/srv/guests
  offsite: s3:https://s3.example.net/guests
  environment_file: /etc/kvmha/backup.env
  every: 12h
  keep: {{daily: 3}}
  prove: 7d
  window: 22:00-06:00
snapshots: {{every: 30m, keep: 4}}
"""


def read(text: str) -> BackupSettings | None:
    return backup_settings.from_description(cluster_yaml.parse(text, "cluster.yaml"))


def test_every_node_knows_all_settings_from_the_description():
    assert read(FULL) == BackupSettings(
        repository="sftp:backup@nas:/srv/guests", offsite="s3:https://s3.example.net/guests",
        password_file="/etc/kvmha/backup.key", environment_file="/etc/kvmha/backup.env", every_s=12 * 3600,
        keep={"daily": 3, "weekly": 5, "monthly": 12, "yearly": 0}, prove_s=7 * 86400, window="22:00-06:00",
        guests={
            "web1": GuestBackupSettings(every_s=3600, freeze=False, without=("vdb",)),
            "web2": GuestBackupSettings(every_s=0),
        },
    )  # fmt: skip


def test_a_repository_is_enough():
    settings = read(BEFORE + "backup: {repository: /srv/backup}\n")
    assert settings is not None
    assert (settings.every_s, settings.window, settings.offsite) == (86400, "", "")


def test_without_the_section_no_backups_are_made():
    assert read(BEFORE.replace("backup:", "ticket_:").partition("guests:")[0]) is None


def test_a_guest_s_own_settings_need_the_section():
    with pytest.raises(DescriptionError) as refused:
        read(BEFORE)
    assert str(refused.value).splitlines()[0] == (
        "cluster.yaml:6: guests[0].backup: no backups are made (expected the section backup with a repository)"
    )


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("every: 12h", "every: 24", "a number with its unit, such as 30m, 24h or 7d, from 15m to 31d)"),
        ("every: 12h", "every: 5m", 'backup.every: not valid: "5m"'),
        ("every: 12h", "evry: 12h", "backup.evry: unknown field (did you mean every?)"),
        ("sftp:backup@nas:/srv/guests", "nas:/srv/guests", 'not valid: "nas:/srv/guests" (expected an absolute path'),
        ("sftp:backup@nas:/srv/guests", "backup/guests", 'backup.repository: not valid: "backup/guests"'),
        ("sftp:backup@nas:/srv/guests", "rest:https://me:geheim@nas/", 'not valid: "rest:https://...@nas/"'),
        ("sftp:backup@nas:/srv/guests", "https://me:geheim@nas/", 'not valid: "https://...@nas/"'),
        ("sftp:backup@nas:/srv/guests", "s3:https://s3.example.net/guests",
         "backup.offsite: the same as repository (expected another place)"),
        ("22:00-06:00", "22:00", 'backup.window: not valid: "22:00" (expected HH:MM-HH:MM, an hour or longer, such as '
                                 "22:00-06:00)"),
        ("22:00-06:00", "22:00-22:05", 'backup.window: not valid: "22:00-22:05"'),
        ("prove: 7d", "password_file: backup.key", "backup.password_file: not valid"),
        ("prove: 7d", "password: geheim", "backup.password: unknown field"),
        ("daily: 3", "daily: -1", "backup.keep.daily: not valid"),
        ("without: [vdb]", "without: [/dev/vdb]", "guests[0].backup.without[0]: not valid"),
        ("keep: 4", "keep: 0", "snapshots.keep: not valid"),
        ("repository: sftp:backup@nas:/srv/guests", "keep: {}", "backup"),
    ],
)  # fmt: skip
def test_each_mistake_is_told_with_what_would_be_right(old, new, message):
    assert FULL.count(old) == 1
    with pytest.raises(DescriptionError) as refused:
        read(FULL.replace(old, new))
    assert message in str(refused.value)
    assert "geheim" not in str(refused.value).replace("password: geheim", "")


def stored(text: str) -> cib.Cib:
    """Return the configuration of a cluster to which this description was applied."""
    root = cib.parse_tree(apply_plan.EMPTY_CIB)
    stored_description.write(root, text)
    return cib.parse(cib.format_tree(root))


def test_the_cluster_keeps_the_settings():
    assert backup_settings.from_description(stored_description.read(stored(FULL))) == read(FULL)
