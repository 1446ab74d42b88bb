"""Monitors of depth 10 and 20, the way back from an I/O error, and what the parameters make of a state."""

from __future__ import annotations

import pytest

from kvmha import alert
from kvmha.host import CommandMissing, CommandTimeout, Process
from kvmha.ocf import codes
from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.tools.ceph import health
from kvmha.tools.pacemaker import cib, crm_attribute, crm_mon
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import HANGS, REFUSES, SILENT, UNREACHABLE

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"
CONFIG = "/etc/kvmha/guests/web1.xml"
STATUS = f"{STATUS_FOLDER}/web1.xml"
RESUMED = "/run/kvmha/VirtualDomain-resumed/web1"
DISK = "/var/lib/images/web1"
OTHER_DISK = "/dev/vg/data"


def live(agent="connected"):
    channel = f"<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='{agent}'/></channel>"
    return f"""<domain><name>web1</name><devices>
        <disk type='file'><source file='{DISK}'/><target dev='vda'/></disk>
        <disk type='block'><source dev='{OTHER_DISK}'/><target dev='vdb'/></disk>
        <disk type='network'><source protocol='rbd' name='pool/image'/><target dev='vdc'/></disk>
        <disk type='file' device='cdrom'><target dev='sda'/></disk>
        {channel if agent else ""}</devices></domain>"""


class Monitor:
    """What became of one monitor: its code, how long it took on the fake clock, and that it kept to its time."""

    def __init__(self, host, depth=0, timeout=30.0, interval=10.0, **params):
        begun = host.clock
        env = OcfEnv(
            action="monitor", params={"config": CONFIG, **params}, instance="web1", timeout=timeout,
            interval=interval, check_level=depth,
        )  # fmt: skip
        self.code = run_action(VirtualDomain, env, host)
        self.took = host.clock - begun
        assert self.took <= timeout, f"a monitor took {self.took} s of {timeout} s"


@pytest.fixture(autouse=True)
def _definition(host):
    host.files[CONFIG] = f"<domain type='kvm'><name>web1</name><uuid>{UUID}</uuid></domain>".encode()


@pytest.fixture
def guest(libvirt):
    found = libvirt.run_guest()
    found.xml = live()
    return found


@pytest.fixture
def reason(capfd):
    """Return how to ask for the last exit reason, and see that there is one at most."""

    def ask():
        printed = capfd.readouterr()
        lines = printed.err.splitlines()
        assert len(lines) <= 1, "an action says one reason"
        return lines[0].removeprefix("ocf-exit-reason:") if lines else ""

    return ask


def press(host, full="25.00"):
    host.files["/proc/pressure/memory"] = f"full avg10={full} avg60=9.00 avg300=1.00 total=1\n".encode()


# --------------------------------------------------------- states and parameters


@pytest.mark.parametrize(
    ("name", "state", "why"),
    [
        ("on_paused", "paused", "user"),
        ("on_ioerror", "paused", "ioerror"),
        ("on_pmsuspended", "pmsuspended", "unknown"),
        ("on_crashed", "crashed", "panicked"),
    ],
)
@pytest.mark.parametrize(
    ("word", "code"), [("running", codes.SUCCESS), ("degraded", codes.DEGRADED), ("failed", codes.ERR_GENERIC)]
)
@pytest.mark.parametrize("depth", [0, 10, 20])
def test_a_state_is_judged_as_its_parameter_says(host, libvirt, guest, reason, name, state, why, word, code, depth):
    libvirt.put_state(guest, state, why)
    libvirt.agent = SILENT
    libvirt.failed_disks = ("vda",)
    host.commands[dd(DISK)] = ""
    assert Monitor(host, depth, **{name: word}).code == code
    assert bool(reason()) is (code != codes.SUCCESS)
    host.files.pop(STATUS)
    assert Monitor(host, **{name: word}).code == code


@pytest.mark.parametrize("name", ["on_paused", "on_ioerror", "on_pmsuspended", "on_crashed", "on_agent_silent"])
def test_a_wrong_word_fails_no_monitor(host, guest, name):
    assert Monitor(host, 20, **{name: "perhaps"}).code == codes.SUCCESS


@pytest.mark.parametrize("why", ["migration", "post-copy", "save", "dump", "snapshot"])
def test_a_guest_that_an_operation_left_paused_is_a_failure_and_one_that_is_under_way_is_not(
    host, libvirt, guest, reason, why
):
    libvirt.put_state(guest, "paused", why, operation="migration out")
    assert Monitor(host).code == codes.DEGRADED
    assert reason()
    libvirt.put_state(guest, "paused", why, operation="")
    assert Monitor(host).code == codes.ERR_GENERIC
    assert "that has ended" in reason()
    assert libvirt.calls == []


def test_an_operation_that_ended_well_between_two_looks_is_no_failure(host, libvirt, guest, monkeypatch):
    libvirt.put_state(guest, "paused", "migration")
    read = host.read_bytes

    def goes_on_after_the_first(path, limit=8 * 1024 * 1024):
        found = read(path, limit)
        if path == STATUS:
            libvirt.put_state(guest, "running", "migrated")
        return found

    monkeypatch.setattr(host, "read_bytes", goes_on_after_the_first)
    assert Monitor(host).code == codes.SUCCESS


def test_a_qemu_that_a_signal_has_stopped_is_frozen(host, guest, reason):
    host.states[guest.pid] = Process(state="T", threads=3)
    assert Monitor(host).code == codes.DEGRADED
    assert reason() == "web1 is frozen: its QEMU is stopped by a signal (kill -CONT 734)"


# ---------------------------------------------------------------- after an I/O error


@pytest.fixture
def stopped(host, libvirt, guest, monkeypatch):
    """Have a guest that an I/O error of its first disk paused, and a storage that can be read again."""
    libvirt.put_state(guest, "paused", "ioerror")
    libvirt.failed_disks = ("vda",)
    host.commands[dd(DISK)] = ""
    host.commands[crm_mon.ARGV] = (crm_mon.DISCONNECTED, "", "")
    monkeypatch.setattr(alert, "send", lambda *_words, **_more: None)
    return guest


def dd(path, *way):
    return ("dd", f"if={path}", "of=/dev/null", "bs=4096", "count=1", "status=none", *(way or ("iflag=direct",)))


def test_a_guest_whose_storage_is_back_goes_on_and_the_incident_is_over_when_it_runs(host, libvirt, stopped, reason):
    assert Monitor(host, on_ioerror="resume").code == codes.DEGRADED
    assert reason() == "web1 was paused by an I/O error and has just been resumed"
    assert (stopped.state, RESUMED in host.files) == ("running", True)
    assert Monitor(host, on_ioerror="resume").code == codes.SUCCESS
    assert RESUMED not in host.files
    assert host.ran == [dd(DISK)]


def test_a_guest_that_is_paused_again_is_not_told_a_second_time(host, libvirt, stopped, reason):
    libvirt.storage_works = False
    assert Monitor(host, on_ioerror="resume").code == codes.DEGRADED
    reason()
    assert Monitor(host, on_ioerror="resume").code == codes.ERR_GENERIC
    assert reason() == "web1 is paused by an I/O error of its disk again, after it was resumed"
    assert libvirt.calls.count("resume_after_io_error") == 1


def test_what_an_earlier_process_was_told_does_not_count(host, libvirt, stopped):
    host.files[RESUMED] = b"pid=1\n"
    assert Monitor(host, on_ioerror="resume").code == codes.DEGRADED
    assert stopped.state == "running"


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        ((1, "", "dd: error reading '/var/lib/images/web1': Input/output error"), "cannot be read: Input/output error"),
        (CommandTimeout, "does not answer"),
    ],
)
@pytest.mark.parametrize("timeout", [8.0, 30.0, 120.0])
def test_a_storage_that_stays_away_keeps_the_guest_paused(host, libvirt, stopped, reason, answer, message, timeout):
    host.commands[dd(DISK)] = answer
    assert Monitor(host, timeout=timeout, on_ioerror="resume").code == codes.DEGRADED
    assert reason() == f"web1 is paused: its storage is not known to work on another node: {DISK} {message}"
    assert (stopped.state, RESUMED in host.files) == ("paused", False)


def test_where_qemu_names_no_disk_all_that_have_a_path_are_read(host, libvirt, stopped):
    libvirt.failed_disks = ()
    host.commands[dd(OTHER_DISK)] = ""
    host.commands[("ceph", *health.LIST_POOLS)] = "[]"
    assert Monitor(host, on_ioerror="resume").code == codes.DEGRADED
    assert host.ran[1:] == [dd(DISK), dd(OTHER_DISK)]


def test_a_file_system_that_knows_no_way_past_the_cache_is_read_through_it(host, libvirt, stopped):
    host.commands[dd(DISK)] = (1, "", "dd: failed to open '/var/lib/images/web1': Invalid argument")
    host.commands[dd(DISK, *())[:-1]] = ""
    assert Monitor(host, on_ioerror="resume").code == codes.DEGRADED
    assert stopped.state == "running"


@pytest.mark.parametrize("trouble", [HANGS, REFUSES, UNREACHABLE])
@pytest.mark.parametrize("method", ["live_definition", "disk_errors", "resume_after_io_error"])
def test_without_libvirt_the_guest_stays_paused(host, libvirt, stopped, reason, trouble, method):
    libvirt.trouble[method] = trouble
    assert Monitor(host, on_ioerror="resume").code == codes.DEGRADED
    assert reason().startswith("web1 is paused: its storage has failed, and libvirt ")
    assert stopped.state == "paused"


def test_a_guest_that_somebody_resumes_during_the_monitor_has_not_failed(host, libvirt, stopped):
    host.commands[dd(DISK)] = lambda: libvirt.put_state(stopped, "running", "unpaused")
    assert Monitor(host, on_ioerror="failed").code == codes.DEGRADED


def test_a_probe_changes_nothing(host, libvirt, stopped):
    assert Monitor(host, interval=0.0, on_ioerror="resume").code == codes.DEGRADED
    assert (libvirt.calls, host.ran, RESUMED in host.files) == ([], [], False)


@pytest.mark.parametrize(
    ("state", "why"),
    [("paused", "user"), ("paused", "watchdog"), ("paused", "migration"), ("crashed", "panicked"), ("pmsuspended", "")],
)
def test_only_an_io_error_makes_anybody_go_on(host, libvirt, stopped, state, why):
    libvirt.put_state(stopped, state, why)
    Monitor(host, on_ioerror="resume", on_crashed="degraded")
    assert (stopped.state, libvirt.calls) == (state, [])


def test_a_guest_that_an_administrator_paused_meanwhile_is_left_alone(host, libvirt, stopped, reason):
    host.commands[dd(DISK)] = lambda: libvirt.put_state(stopped, "paused", "user")
    assert Monitor(host, on_ioerror="resume").code == codes.DEGRADED
    assert stopped.state == "paused"
    assert "administrator" in reason()


@pytest.mark.parametrize("word", ["running", "degraded", "failed"])
def test_nobody_goes_on_unless_it_is_asked_for(host, libvirt, stopped, word):
    Monitor(host, on_ioerror=word)
    assert stopped.state == "paused"
    assert "resume_after_io_error" not in libvirt.calls


# -------------------------------------------------------------------------- depth 10


@pytest.mark.parametrize("agent", ["connected", "disconnected", ""])
@pytest.mark.parametrize("depth", [10, 20])
def test_a_guest_that_is_well_is_well_in_silence(host, libvirt, guest, reason, agent, depth):
    guest.xml = live(agent)
    assert Monitor(host, depth).code == codes.SUCCESS
    assert reason() == ""
    assert ("agent_error" in libvirt.calls) is (agent == "connected")


def test_depth_0_asks_nobody(host, libvirt, guest):
    libvirt.agent = SILENT
    libvirt.qemu = SILENT
    assert Monitor(host, monitor_scripts="/usr/bin/check").code == codes.SUCCESS
    assert (libvirt.calls, host.ran) == ([], [])


@pytest.mark.parametrize("trouble", [HANGS, REFUSES, UNREACHABLE])
@pytest.mark.parametrize("method", ["", "domain", "live_definition", "agent_error"])
@pytest.mark.parametrize("timeout", [5.0, 30.0])
def test_a_libvirt_that_does_not_answer_makes_a_guest_degraded(host, libvirt, guest, reason, trouble, method, timeout):
    libvirt.trouble[method] = trouble
    assert Monitor(host, 10, timeout=timeout).code == codes.DEGRADED
    assert reason().startswith("web1 runs, but libvirt ")


def test_a_guest_that_ended_while_libvirt_did_not_answer_is_not_running(host, libvirt, guest):
    libvirt.trouble["domain"] = HANGS
    host.after(3.0, lambda: libvirt.end(guest))
    assert Monitor(host, 10).code == codes.NOT_RUNNING


def test_a_process_that_libvirt_does_not_know_is_a_failure(host, libvirt, guest, reason):
    libvirt.guests.clear()
    assert Monitor(host, 10).code == codes.ERR_GENERIC
    assert reason() == "web1 runs as process 734, which libvirt does not know"


def test_libvirts_own_word_on_the_state_counts(host, libvirt, guest, reason):
    guest.state = "paused"
    guest.reason = "watchdog"
    assert Monitor(host, 10).code == codes.ERR_GENERIC
    assert reason() == "web1 is paused by its watchdog"


def ping_twice(host, reason, word):
    """Return the code of the second of two monitors of depth 10, on a node without a cluster."""
    assert Monitor(host, 10, on_agent_silent=word).code != codes.ERR_GENERIC
    reason()
    host.sleep(60)
    return Monitor(host, 10, on_agent_silent=word).code


@pytest.mark.parametrize(
    ("word", "code"), [("running", codes.SUCCESS), ("degraded", codes.DEGRADED), ("failed", codes.ERR_GENERIC)]
)
def test_a_silent_agent_is_judged_as_the_operator_wants(host, libvirt, guest, reason, word, code):
    libvirt.agent = SILENT
    assert ping_twice(host, reason, word) == code
    assert ("web1: the guest agent" in reason()) is (code != codes.SUCCESS)


@pytest.mark.parametrize("word", ["degraded", "failed"])
def test_on_a_host_under_pressure_a_silent_agent_is_degraded_and_the_number_is_told(host, libvirt, guest, reason, word):
    libvirt.agent = SILENT
    press(host)
    assert ping_twice(host, reason, word) == codes.DEGRADED
    assert "all processes here waited for memory during 25 % of the last 10 s" in reason()


def test_a_little_pressure_excuses_nobody(host, libvirt, guest, reason):
    libvirt.agent = SILENT
    press(host, "4.00")
    assert ping_twice(host, reason, "failed") == codes.ERR_GENERIC


def test_an_agent_that_left_while_it_was_asked_is_no_trouble(host, libvirt, guest):
    libvirt.agent = SILENT
    host.after(2.0, lambda: setattr(guest, "xml", live("disconnected")))
    assert Monitor(host, 10, on_agent_silent="failed").code == codes.SUCCESS


@pytest.mark.parametrize("agent", ["disconnected", ""])
def test_a_qemu_that_does_not_answer_is_degraded_without_any_agent(host, libvirt, guest, reason, agent):
    guest.xml = live(agent)
    libvirt.qemu = SILENT
    assert Monitor(host, 10, on_agent_silent="failed").code == codes.DEGRADED
    assert reason() == "web1: QEMU does not answer libvirt"


# -------------------------------------------------------------------------- depth 20

ONE = "/usr/lib/check/one"
TWO = "/usr/lib/check/two"
THREE = "/usr/lib/check/three"
ALL = f"{ONE} {TWO} {THREE}"
ATTRIBUTE = ("attrd_updater", "--private", "--name", "kvmha-restarts-web1")
NOW = 1_800_000_000


@pytest.fixture
def scripts(host, guest):
    """Have three scripts that are content, on a node without a cluster."""
    host.commands[cib.query_argv()] = (102, "", "")
    host.commands.update({(*ATTRIBUTE, "--update", f"1 {count} {NOW}"): (102, "", "") for count in (1, 2)})
    host.commands["attrd_updater", "--query", "--all", "--name", ATTRIBUTE[-1]] = (102, "", "")
    host.commands[crm_attribute.read_property_argv("kvmha-answered-web1")] = (102, "", "")
    host.wall_clock = lambda: float(NOW)
    host.commands.update({(path,): "all is well\n" for path in (ONE, TWO, THREE)})
    return lambda path, answer: host.commands.update({(path,): answer})


def monitor_twice(host, reason, timeout=30.0, **params):
    """Return the code of a monitor of depth 20 that comes after one with a failure, and after the service's timeout."""
    answers = {(path,): host.commands[path,] for path in (ONE, TWO, THREE)}
    host.commands.update(dict.fromkeys(answers, "all is well\n"))
    Monitor(host, 20, timeout, **params)
    reason()
    host.commands.update(answers)
    assert Monitor(host, 20, timeout, **params).code == codes.DEGRADED
    reason()
    host.sleep(timeout)
    host.ran.clear()
    return Monitor(host, 20, timeout, **params).code


def test_scripts_run_in_their_order_at_depth_20_alone(host, scripts, reason):
    assert Monitor(host, 10, monitor_scripts=ALL).code == codes.SUCCESS
    assert host.ran == []
    assert Monitor(host, 20, monitor_scripts=ALL).code == codes.SUCCESS
    assert host.ran == [(ONE,), (TWO,), (THREE,)]
    assert reason() == ""


@pytest.mark.parametrize(
    ("age_s", "params", "code"),
    [(4.0, {}, codes.SUCCESS), (301.0, {}, codes.DEGRADED), (301.0, {"boot_timeout": "600"}, codes.SUCCESS),
     (4.0, {"boot_timeout": "0"}, codes.DEGRADED)],
)  # fmt: skip
def test_a_guest_has_time_to_boot_before_its_service_counts(host, scripts, mocker, age_s, params, code):
    mocker.patch("kvmha.tools.qemu.qemu_memory.process_age_s", return_value=age_s)
    scripts(ONE, (1, "", "no route to host"))
    assert Monitor(host, 20, monitor_scripts=ONE, **params).code == code


def test_scripts_get_the_environment_of_the_agent(host, scripts, monkeypatch):
    monkeypatch.setenv("OCF_ROOT", "/usr/lib/ocf")
    monkeypatch.setenv("SECRET", "of somebody else")
    Monitor(host, 20, monitor_scripts=ONE, migration_speed="10")
    given = host.environments[(ONE,)]
    assert {name: given.get(name) for name in ("OCF_ROOT", "OCF_RESOURCE_INSTANCE", "OCF_RESKEY_migration_speed")} == {
        "OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_INSTANCE": "web1", "OCF_RESKEY_migration_speed": "10",
    }  # fmt: skip
    assert "SECRET" not in given


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        ((3, "trying\nno answer on port 80\n\n", ""), f"web1: {TWO} exited with 3: no answer on port 80"),
        ((1, "trying\n", "curl: (7) refused\n"), f"web1: {TWO} exited with 1: curl: (7) refused"),
        ((1, "", ""), f"web1: {TWO} exited with 1 and printed nothing"),
    ],
)
@pytest.mark.parametrize("pressure", [False, True])
def test_a_script_that_says_no_is_a_failure_whatever_the_host(host, scripts, reason, answer, message, pressure):
    scripts(TWO, answer)
    if pressure:
        press(host)
    assert monitor_twice(host, reason, monitor_scripts=ALL) == codes.ERR_GENERIC
    assert reason() == message
    assert (host.ran[:2], (THREE,) in host.ran) == ([(ONE,), (TWO,)], False)


@pytest.mark.parametrize("timeout", [10.0, 60.0])
def test_a_script_that_hangs_takes_its_share_and_leaves_the_others_theirs(host, scripts, reason, timeout):
    scripts(ONE, CommandTimeout)
    press(host)
    monitor = Monitor(host, 20, timeout=timeout, monitor_scripts=ALL)
    assert monitor.code == codes.DEGRADED
    assert host.ran == [(ONE,), (TWO,), (THREE,)]
    assert monitor.took <= timeout / 3
    assert f"{ONE} did not end within" in reason()


@pytest.mark.parametrize("answer", [CommandTimeout, (-9, "", "")])
def test_a_script_that_gave_no_answer_is_a_failure_unless_the_host_is_under_pressure(host, scripts, reason, answer):
    scripts(ONE, answer)
    assert monitor_twice(host, reason, monitor_scripts=ALL) == codes.ERR_GENERIC
    assert ONE in reason()
    press(host)
    assert Monitor(host, 20, monitor_scripts=ALL).code == codes.DEGRADED
    assert "25 %" in reason()


def test_all_scripts_may_hang_and_the_monitor_keeps_to_its_time(host, scripts):
    press(host)
    for path in (ONE, TWO, THREE):
        scripts(path, CommandTimeout)
    assert Monitor(host, 20, timeout=20.0, monitor_scripts=ALL).code == codes.DEGRADED


@pytest.mark.parametrize("script", ["/usr/lib/check/none", "check", "./one"])
def test_a_script_that_cannot_be_run_says_nothing_of_the_guest(host, scripts, reason, script):
    scripts("/usr/lib/check/none", CommandMissing)
    assert Monitor(host, 20, monitor_scripts=f"{script} {ONE}").code == codes.DEGRADED
    assert script in reason()
    assert (ONE,) in host.ran


def test_a_failure_of_a_script_outweighs_a_silent_agent(host, libvirt, scripts, reason):
    libvirt.agent = SILENT
    scripts(ONE, (1, "", "no\n"))
    assert monitor_twice(host, reason, monitor_scripts=ONE) == codes.ERR_GENERIC
    assert ONE in reason()


def test_a_silent_agent_is_told_where_the_scripts_are_content(host, libvirt, scripts, reason):
    libvirt.agent = SILENT
    assert Monitor(host, 20, monitor_scripts=ONE).code == codes.DEGRADED
    assert "web1: the guest agent" in reason()


@pytest.mark.parametrize("action", ["validate-all", "start"])
def test_a_script_without_an_absolute_path_is_refused_before_it_is_needed(host, libvirt, reason, action):
    env = OcfEnv(action=action, params={"config": CONFIG, "monitor_scripts": "/usr/bin/true curl"}, instance="web1")
    assert run_action(VirtualDomain, env, host) == codes.ERR_CONFIGURED
    assert reason() == 'monitor_scripts="curl" is not an absolute path'
