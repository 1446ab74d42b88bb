"""How the settings differ that only the stored description holds."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, stored_description
from kvmha.features.apply import apply_plan, stored_settings
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import difference
from tests.unit.cluster.description.test_backup_settings import FULL, stored
from tests.unit.features.backup.test_cluster_records import DESCRIPTION
from tests.unit.fixed_cib import (
    CLUSTER,
)


def test_what_applying_would_change_is_named_field_by_field():
    wanted = cluster_yaml.parse(FULL, "cluster.yaml")
    assert stored_settings.find_differences(wanted, stored(FULL)) == ()
    (new,) = stored_settings.find_differences(wanted, cib.parse(apply_plan.EMPTY_CIB))
    assert new.act == difference.MAKE
    assert {"backup.repository", "backup.keep.daily", "snapshots.keep", "guests.web1.backup.without"} <= {
        change.field for change in new.fields
    }
    before = FULL.replace("every: 12h", "every: 24h").replace("freeze: no", "freeze: yes").replace("prove: 7d", "")
    (changed,) = stored_settings.find_differences(wanted, stored(before))
    assert {change.field: (change.live, change.wanted) for change in changed.fields} == {
        "backup.every": ("24h", "12h"),
        "backup.prove": ("30d", "7d"),
        "guests.web1.backup.freeze": ("yes", "no"),
    }
    without = cluster_yaml.parse(FULL.partition("guests:")[0], "cluster.yaml")
    (gone,) = stored_settings.find_differences(without, stored(FULL))
    assert gone.act == difference.REMOVE


def test_a_second_site_is_a_difference():
    wanted = cluster_yaml.parse(FULL + "site: {standby: lyon, hosts: [b1, b2]}\n", "cluster.yaml")
    (changed,) = stored_settings.find_differences(wanted, stored(FULL))
    assert {("site.standby", "lyon"), ("site.hosts", "b1, b2")} <= {
        (each.field, each.wanted) for each in changed.fields
    }


@pytest.mark.parametrize(("gone", "prefers"), [("n9", "n2"), ("n2", None)])
def test_a_guest_that_apply_keeps_also_keeps_its_service_and_its_backups(gone, prefers):
    root = cib.parse_tree(CLUSTER)
    probe = "tcp://192.0.2.7:443"
    own = f"priority: 5, prefers: n2, service: {{probe: '{probe}'}}, backup: {{without: [vdb], freeze: no}}"
    stored_description.write(root, f"{DESCRIPTION}guests: [{{name: db1, {own}}}, {{name: old1, {own}}}]\n")
    text = DESCRIPTION.replace(gone, "n3")
    stored_description.replace(root, text)
    live = cib.read_records(root)
    (db1,) = stored_description.read(live).guests
    assert (db1.name, db1.priority, db1.prefers, db1.service.probe) == ("db1", 5, prefers, probe)
    assert (db1.backup.without, db1.backup.freeze) == (("vdb",), False)
    assert stored_settings.find_differences(cluster_yaml.parse(text, "cluster.yaml"), live) == ()


@pytest.mark.parametrize(
    ("old", "new", "field", "value"),
    [
        ("backup:", "pools: [{name: nas, folder: /srv/guests}]\nbackup:", "pools.nas.folder", "/srv/guests"),
        ("backup:", "new_guests: {cpu: EPYC}\nbackup:", "new_guests.cpu", "EPYC"),
        ("backup:", "power: {ups: ups@n1, warning_time: 300}\nbackup:", "power.warning_time", "300"),
        ("backup:", "quorum: {device: {host: 10.77.0.5, room: a}}\nbackup:", "quorum.device.room", "a"),
        ("backup:", "guests: [{name: db1, recovery_limit: 90}]\nbackup:", "guests.db1.recovery_limit", "90"),
        ("room: a", "room: c", "nodes.n1.room", "c"),
        ("fencing:", "networks: [br0, br1], fencing:", "nodes.n1.networks", "br0, br1"),
        ("fencing:", "devices: [], fencing:", "nodes.n2.devices", "none"),
        ("fencing:", "storage: [/srv/guests], fencing:", "nodes.n1.storage", "/srv/guests"),
        ("fencing:", "cpu: [aes], fencing:", "nodes.n1.cpu", "aes"),
    ],
)
def test_a_setting_that_no_resource_has_is_a_difference_until_it_is_stored(old, new, field, value):
    before = DESCRIPTION.replace("name: n1,", "name: n1, room: a,").replace("name: n2,", "name: n2, room: b,")
    text = before.replace(old, new)
    wanted = cluster_yaml.parse(text, "cluster.yaml")
    (changed,) = stored_settings.find_differences(wanted, stored(before))
    assert changed.item.id == "settings"
    assert (field, value) in {(each.field, each.wanted) for each in changed.fields}
    assert stored_settings.find_differences(wanted, stored(text)) == ()


def test_the_password_of_a_ups_which_is_not_stored_is_no_difference():
    text = DESCRIPTION + "power: {ups: ups@n1, login: {user: mon, password: secret}}\n"
    assert stored_settings.find_differences(cluster_yaml.parse(text, "cluster.yaml"), stored(text)) == ()
