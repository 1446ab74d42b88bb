"""How the described settings of backups differ from those that were applied."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, stored_description
from kvmha.features.apply import apply_plan, backup_difference
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import difference
from tests.unit.cluster.description.test_backup_settings import FULL, stored
from tests.unit.features.backup.test_cluster_records import DESCRIPTION
from tests.unit.fixed_cib import (
    CLUSTER,
)


def test_what_applying_would_change_is_named_field_by_field():
    wanted = cluster_yaml.parse(FULL, "cluster.yaml")
    assert backup_difference.find_difference(wanted, stored(FULL)) is None
    new = backup_difference.find_difference(wanted, cib.parse(apply_plan.EMPTY_CIB))
    assert new is not None
    assert new.act == difference.MAKE
    assert {"backup.repository", "backup.keep.daily", "snapshots.keep", "guests.web1.backup.without"} <= {
        change.field for change in new.fields
    }
    before = FULL.replace("every: 12h", "every: 24h").replace("freeze: no", "freeze: yes").replace("prove: 7d", "")
    changed = backup_difference.find_difference(wanted, stored(before))
    assert changed is not None
    assert {change.field: (change.live, change.wanted) for change in changed.fields} == {
        "backup.every": ("24h", "12h"), "backup.prove": ("30d", "7d"), "guests.web1.backup.freeze": ("yes", "no"),
    }  # fmt: skip
    without = cluster_yaml.parse(FULL.partition("guests:")[0], "cluster.yaml")
    gone = backup_difference.find_difference(without, stored(FULL))
    assert gone is not None
    assert gone.act == difference.REMOVE


def test_a_second_site_is_a_difference():
    wanted = cluster_yaml.parse(FULL + "site: {standby: lyon, hosts: [b1, b2]}\n", "cluster.yaml")
    changed = backup_difference.find_difference(wanted, stored(FULL))
    assert changed is not None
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
    assert backup_difference.find_difference(cluster_yaml.parse(text, "cluster.yaml"), live) is None
