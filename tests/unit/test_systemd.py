"""What the drop-in for the cluster manager orders it after, and what the package's own units start."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

import pytest

from kvmha.cli import at_node, main
from kvmha.features.incidents import writer
from kvmha.store.files import DRILL_UNDER_WAY, POWER_ON_NOTES
from kvmha.tools.systemd import background, systemctl
from tests.fakes import FakeHost

# Each of these has guests to serve as long as there are guests. The other modular daemons end when they are idle, and
# one that a stopping guest needs could not start while a unit stops that is ordered after it.
BUSY_WITH_GUESTS = {"libvirtd", "virtqemud", "virtlogd", "virtlockd"}


@pytest.fixture
def after(checkout: Path) -> set[str]:
    lines = (checkout / "cluster-templates/shared/systemd/pacemaker.conf").read_text(encoding="utf-8").splitlines()
    return {unit for line in lines if line.startswith("After=") for unit in line[len("After=") :].split()}


def test_the_cluster_manager_stops_before_the_daemons_that_have_the_guests(after):
    assert {f"{name}.service" for name in BUSY_WITH_GUESTS} <= after
    assert {"virt-guest-shutdown.target", "libvirt-guests.service", "remote-fs.target"} <= after


def test_no_daemon_that_may_have_to_start_during_a_stop_is_ordered(after):
    daemons = {unit for unit in after if unit.startswith(("virt", "libvirtd")) and unit.endswith(".service")}
    assert daemons == {f"{name}.service" for name in BUSY_WITH_GUESTS}


def test_the_sockets_of_all_daemons_outlive_the_cluster_manager(after):
    modular = {"qemu", "proxy", "log", "lock", "network", "storage", "nodedev", "secret", "nwfilter", "interface"}
    assert {"libvirtd.socket"} | {f"virt{name}d.socket" for name in modular} <= after


def units(checkout: Path, kind: str) -> dict[str, str]:
    return {path.stem: path.read_text() for path in (checkout / "packaging/systemd").glob(f"*.{kind}")}


def cpu_weight(text):
    """100 is systemd's default."""
    return int(next((line.partition("=")[2] for line in text.splitlines() if line.startswith("CPUWeight=")), 100))


def test_on_a_busy_node_the_cluster_manager_gets_the_processors_of_ten_jobs(checkout):
    drop_in = (checkout / "cluster-templates/shared/systemd/pacemaker.conf").read_text(encoding="utf-8")
    jobs = max(cpu_weight(text) for text in units(checkout, "service").values())
    assert cpu_weight(drop_in.partition("\n[Service]\n")[2]) >= 10 * jobs


def test_work_that_yields_to_guests_is_in_a_slice_beside_theirs(checkout):
    """A dash in the name would put it below another slice."""
    (name, text), *others = units(checkout, "slice").items()
    assert (f"{name}.slice", "-" in name, others) == (background.SLICE, False, [])
    assert cpu_weight(text) <= 10
    yielding = [text for text in units(checkout, "service").values() if "Guests and the cluster come first" in text]
    assert len(yielding) >= 3
    assert all(f"\nSlice={background.SLICE}\n" in text for text in yielding)


@pytest.mark.parametrize(
    ("cgroup", "is_moved"),
    [
        ("0::/user.slice/user-0.slice/session-4.scope", True),
        ("0::/system.slice/ssh.service", True),
        ("0::/kvmha.slice/kvmha-backup.service", False),
        ("0::/system.slice/somebody.service", False),
    ],
)
def test_a_backup_by_hand_or_for_a_peer_goes_into_that_slice_and_a_service_keeps_its_processes(cgroup, is_moved):
    host = FakeHost()
    argv = background.enter_argv(os.getpid())
    host.files["/proc/self/cgroup"] = f"{cgroup}\n".encode()
    host.commands[argv] = (1, "", "no bus")
    background.yield_to_guests(host)
    assert host.ran == [argv] * is_moved


def test_every_unit_calls_a_verb_with_options_that_it_has(checkout):
    for text in units(checkout, "service").values():
        (line,) = (line for line in text.splitlines() if line.startswith("ExecStart="))
        program, *words = shlex.split(line.partition("=")[2])
        if program == "/bin/sh":
            program, *words = shlex.split(words[-1].partition("exec ")[2])
        if program.startswith("/usr/lib/kvmha/"):
            assert (checkout / "handlers" / program.rpartition("/")[2]).is_file()
            continue
        assert program == "/usr/bin/kvmha"
        if words[0] == "at-node":
            assert words[1] in at_node.CALLS
            continue
        assert callable(main.make_parser(words).parse_args(words).handler)


def test_a_service_that_keeps_its_runs_out_of_the_log_still_logs_why_it_fails(checkout):
    """LogLevelMax also drops what the command prints, at the level SyslogLevel; errors go where the output goes."""
    for name, text in units(checkout, "service").items():
        settings = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
        if "LogLevelMax" in settings:
            assert settings.get("SyslogLevel") == settings["LogLevelMax"], name
        assert settings.get("StandardError", settings.get("StandardOutput")) != "null", name


def test_every_timer_has_its_service_and_only_what_harms_nobody_is_on_from_the_installation(checkout):
    timers = units(checkout, "timer")
    services = units(checkout, "service")
    assert set(timers) <= set(services)
    assert all("WantedBy=timers.target" in text for text in timers.values())
    assert "override_dh_installsystemd:\n\n" in (checkout / "packaging/debian/rules").read_text() + "\n"
    enabled = systemctl.parse_preset((checkout / "packaging/systemd/kvmha.preset").read_text())
    assert enabled == (
        "kvmha-fence-prove.timer", "kvmha-alerts.timer", "kvmha-start-files.timer", "kvmha-backup.timer",
        "kvmha-snapshot.timer", "kvmha-drbd-verify.timer",
        "kvmha-site-pull.timer", "kvmha-site-watch.timer", "kvmha-site-boot.service",
        "kvmha-lost-drill.path", "kvmha-incidents.path", "kvmha-after-fencing.path",
        "kvmha-power-on.service", "kvmha-power.timer", "kvmha-watch.timer", "kvmha-shutdown-boot.service",
        "kvmha-cold-start.service",
    )  # fmt: skip
    for script in ("postinst", "postrm"):
        text = (checkout / "packaging/debian" / script).read_text()
        assert [unit for unit in enabled if unit not in text] == []


def test_a_drill_that_is_under_way_has_its_runner_s_death_waited_for(checkout):
    assert f"PathExists={DRILL_UNDER_WAY.path}\n" in units(checkout, "path")["kvmha-lost-drill"]


def test_a_change_of_the_configuration_is_what_the_foretelling_waits_for(checkout):
    watched = units(checkout, "path")
    started = {text.partition("\nUnit=")[2].partition(".service\n")[0] or name for name, text in watched.items()}
    assert started <= set(units(checkout, "service"))
    assert "PathChanged=/var/lib/pacemaker/cib/cib.xml" in watched["kvmha-rto"]
    assert "ExecStart=/usr/bin/kvmha rto --alert\n" in units(checkout, "service")["kvmha-rto"]


def test_each_file_that_tells_of_a_fencing_is_watched_by_a_unit_of_its_own(checkout):
    warnings, errors = (units(checkout, "path")[f"kvmha-after-fencing{end}"] for end in ("", "-errors"))
    assert warnings.count("PathChanged=") == errors.count("PathChanged=") == 1
    assert "Wants=kvmha-after-fencing-errors.path\n" in warnings
    assert "Unit=kvmha-after-fencing.service\n" in errors


def test_the_decisions_of_the_cluster_are_what_the_reports_of_incidents_wait_for(checkout):
    assert f"PathChanged={writer.SAVED_INPUTS}\n" in units(checkout, "path")["kvmha-incidents"]


def test_after_a_boot_the_notes_of_the_alert_agent_are_looked_for(checkout):
    assert f"ConditionDirectoryNotEmpty={POWER_ON_NOTES.path}\n" in units(checkout, "service")["kvmha-power-on"]
    assert f"waiting={POWER_ON_NOTES.path}\n" in (checkout / "handlers/power-on").read_text()
