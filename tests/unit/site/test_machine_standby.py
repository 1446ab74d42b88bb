"""What a single machine says of a replica that it could not start, and which guests it backs up."""

from __future__ import annotations

import pytest

from kvmha.errors import UserError
from kvmha.policy.site import Replica, SiteSettings, SiteState
from kvmha.site import machine_standby, pull_maintenance
from tests.unit.restore.stored import UUID, stored_guest


@pytest.mark.parametrize(
    ("missing", "remedy"),
    [
        (("/usr/share/OVMF/OVMF_CODE.fd",), "install the file's package, or mount its folder"),
        (("bridge br7", "network lan"), "set other bridges in site.networks"),
        ((f"secret {UUID}", "bridge br7"), "virsh secret-define adds a secret; set other bridges in site.networks"),
    ],
)
def test_each_kind_of_missing_thing_has_its_own_remedy(mocker, missing, remedy):
    mocker.patch.object(machine_standby.libvirt_access, "domains_at").return_value.kept_domain.return_value = None
    mocker.patch.object(machine_standby, "find_missing_files", return_value=missing)
    standby = machine_standby.MachineStandby(None, "lyon", SiteSettings(password_file="/key"), None, print)
    with pytest.raises(UserError) as raised:
        standby.check_start(Replica(guest="web1", uuid=UUID), stored_guest())
    assert str(raised.value) == f"web1: lyon has no {', '.join(missing)} ({remedy})"


@pytest.mark.parametrize("is_running", [False, True])
def test_a_guest_that_was_given_up_is_backed_up_once_it_is_started_by_hand(mocker, is_running):
    standby, replica = mocker.MagicMock(), Replica(guest="web1", uuid=UUID, state="returning", stage="released")
    standby.read_state.return_value = SiteState(replicas={"web1": replica})
    standby.is_active.return_value = is_running
    mocker.patch.object(pull_maintenance.machine_backup, "is_due", return_value=True)
    outcomes = pull_maintenance.back_up_guests(standby, mocker.Mock())
    assert [outcome.result for outcome in outcomes] == ["updated"] * is_running
