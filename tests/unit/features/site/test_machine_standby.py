"""What a single machine says of a replica that it could not start, and which guests it backs up."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.errors import UserError
from kvmha.features.site import machine_standby, pull_maintenance
from kvmha.policy.sites.site import Replica, ReplicaDisk, SiteSettings, SiteState
from tests.fakes import FakeHost
from tests.unit.features.restore.stored import UUID, domain, stored_guest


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
    standby = mocker.MagicMock()
    replica = Replica(guest="web1", uuid=UUID, state="returning", stage="released")
    standby.read_state.return_value = SiteState(replicas={"web1": replica})
    standby.is_active.return_value = is_running
    mocker.patch.object(pull_maintenance.machine_backup, "is_due", return_value=True)
    outcomes = pull_maintenance.back_up_guests(standby, mocker.Mock())
    assert [outcome.result for outcome in outcomes] == ["updated"] * is_running


@pytest.fixture
def standby(tmp_path):
    settings = SiteSettings(password_file="/key", folder=str(tmp_path / "replicas"))
    return machine_standby.MachineStandby(FakeHost(), "lyon", settings, None, print)


@pytest.fixture
def domains(mocker):
    """Return a libvirt that runs web1."""
    libvirt = mocker.patch.object(machine_standby.libvirt_access, "domains_at").return_value
    libvirt.domain_names.return_value = ["web1"]
    identity = SimpleNamespace(name="web1", uuid=UUID)
    libvirt.kept_domain.return_value = SimpleNamespace(
        identity=identity, is_persistent=True, xml=domain(), live_xml=domain()
    )
    return libvirt


def assert_only_asked(domains):
    assert {call[0] for call in domains.method_calls} == {"domain_names", "kept_domain"}


def test_a_guest_that_runs_does_not_become_a_replica(standby, domains):
    with pytest.raises(UserError, match="still runs on lyon"):
        standby.withdraw(Replica(guest="web1", uuid=UUID))
    assert_only_asked(domains)


def test_a_replica_does_not_replace_another_domain_of_its_name(standby, domains):
    domains.kept_domain.return_value.identity.uuid = f"{UUID[:-1]}2"
    with pytest.raises(UserError, match="libvirt has another domain web1"):
        standby.check_start(Replica(guest="web1", uuid=UUID), stored_guest())
    assert_only_asked(domains)


def test_a_disk_that_is_locked_is_not_deleted(standby, tmp_path):
    path = tmp_path / "web1-vda.qcow2"
    path.touch()
    standby.host.files[str(path)] = b"data"
    standby.host.commands[machine_standby.qemu_io.try_lock_argv(str(path))] = (1, "", 'Failed to get "write" lock')
    with pytest.raises(UserError, match="may be in use"):
        standby.delete_disk(ReplicaDisk(name=str(path), size=1))
    assert standby.host.files[str(path)] == b"data"


def test_no_disk_is_made_below_a_mount_that_is_missing(standby, tmp_path, mocker):
    disk = ReplicaDisk(name=f"{standby.settings.folder}/web1-vda.qcow2", size=1)
    state = SiteState(replicas={"web1": Replica(guest="web1", uuid=UUID, disks={"vda": disk})})
    mocker.patch.object(standby, "read_state", return_value=state)
    with pytest.raises(UserError, match="no such folder, although site replicas are stored in it"):
        standby.make_disk("db1", "vda", 1 << 20)
    assert not (tmp_path / "replicas").exists()


def test_a_replica_does_not_fill_the_storage_of_guests(standby, mocker):
    mocker.patch("shutil.disk_usage", return_value=SimpleNamespace(used=50, free=50))
    standby.refuse_no_room(10)
    with pytest.raises(UserError, match="99 % full after writing"):
        standby.refuse_no_room(49)
