"""Who the guest is: by its definition, or by the name or UUID of a persistent domain."""

from __future__ import annotations

import pytest

from kvmha.ocf import codes
from kvmha.store.files import KNOWN_GUESTS
from kvmha.tools.pacemaker import crm_attribute
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import HANGS, LOST, UNREACHABLE, qemu_cmdline
from tests.unit.resources.virtual_domain.calls import CONFIG, OTHER, REMEMBERED, UUID, call, definition, reason

KNOWN = f"{KNOWN_GUESTS.path}/web1"
BY = pytest.mark.parametrize("domain", ["web1", UUID, UUID.upper()], ids=["name", "uuid", "capitals"])
GONE = pytest.mark.parametrize("trouble", [HANGS, UNREACHABLE, LOST])


@BY
class TestPersistentDomain:
    """The guest is a domain that libvirt has, by its name or its UUID."""

    def test_it_is_started_as_it_is_defined_and_remembered_with_name_and_uuid(self, host, libvirt, domain):
        libvirt.define_guest()
        assert call(host, "monitor", {"domain": domain}) == codes.NOT_RUNNING
        assert call(host, "start", {"domain": domain}) == codes.SUCCESS
        assert "create" not in libvirt.calls
        assert host.files[REMEMBERED].decode() == f"source={domain}\nname=web1\nuuid={UUID}\n"
        assert call(host, "monitor", {"domain": domain}) == codes.SUCCESS

    def test_it_stays_defined_when_it_stops(self, host, libvirt, domain):
        libvirt.define_guest()
        assert call(host, "start", {"domain": domain}) == codes.SUCCESS
        assert call(host, "stop", {"domain": domain}) == codes.SUCCESS
        assert not host.processes
        assert [guest.is_persistent for guest in libvirt.guests] == [True]

    @GONE
    def test_probe_and_stop_need_neither_libvirt_nor_memory(self, host, libvirt, domain, trouble):
        libvirt.run_guest().is_persistent = True
        libvirt.run_guest("db1", OTHER, pid=800)
        libvirt.trouble[""] = trouble
        assert call(host, "monitor", {"domain": domain}) == codes.SUCCESS
        assert call(host, "stop", {"domain": domain}) == codes.SUCCESS
        assert list(host.processes) == [800]

    @GONE
    def test_what_does_not_run_is_not_running_beside_others(self, host, libvirt, domain, trouble):
        libvirt.run_guest("web1-old", OTHER)
        libvirt.trouble[""] = trouble
        assert call(host, "monitor", {"domain": domain}) == codes.NOT_RUNNING

    def test_a_node_that_does_not_have_it_is_told_what_to_do(self, host, libvirt, domain, capfd):
        assert call(host, "start", {"domain": domain}) == codes.ERR_INSTALLED
        assert "run virsh define on each node" in reason(capfd)
        assert REMEMBERED not in host.files
        assert call(host, "validate-all", {"domain": domain}, level=10) == codes.ERR_INSTALLED
        assert call(host, "validate-all", {"domain": domain}) == codes.SUCCESS

    def test_a_guest_that_runs_is_here_although_libvirt_has_forgotten_its_definition(self, host, libvirt, domain):
        libvirt.run_guest()
        assert call(host, "start", {"domain": domain}) == codes.SUCCESS
        assert libvirt.calls.count("start") == 0
        assert f"uuid={UUID}" in host.files[REMEMBERED].decode()

    def test_a_guest_that_arrives_is_remembered_with_both(self, host, libvirt, domain):
        libvirt.run_guest()
        assert call(host, "migrate_from", {"domain": domain}) == codes.SUCCESS
        assert host.files[REMEMBERED].decode() == f"source={domain}\nname=web1\nuuid={UUID}\n"


NAMED_BY = {
    "definition-without-uuid": (None, definition(uuid=""), definition(uuid="")),
    "definition-that-was-changed": (None, definition(), definition(uuid=OTHER)),
    "domain-that-was-defined-anew": ({"domain": "web1"}, definition(), definition(uuid=OTHER)),
}


@pytest.mark.parametrize(("given", "before", "after"), NAMED_BY.values(), ids=NAMED_BY)
class TestStartedAnewByHand:
    """Somebody shut the guest down while the cluster looked away, and started it with another UUID."""

    @pytest.fixture(autouse=True)
    def _started_anew(self, host, libvirt, given, before, after):
        host.files[CONFIG] = before.encode()
        if given:
            libvirt.define_guest()
        assert call(host, "start", given) == codes.SUCCESS
        libvirt.end(libvirt.guests[0])
        libvirt.guests.clear()
        host.files[CONFIG] = after.encode()
        libvirt.run_guest("web1", OTHER, pid=900)

    @pytest.mark.parametrize("interval", [0.0, 10.0], ids=["probe", "recurring"])
    def test_it_is_seen_and_known_from_then_on(self, host, libvirt, given, interval):
        assert call(host, "monitor", given, interval=interval) == codes.SUCCESS
        libvirt.calls.clear()
        host.files.pop(CONFIG)
        assert call(host, "monitor", given, interval=10.0) == codes.SUCCESS
        assert libvirt.calls == []

    @pytest.mark.parametrize("trouble", ["", UNREACHABLE])
    def test_it_is_stopped(self, host, libvirt, given, trouble):
        libvirt.trouble[""] = trouble
        assert call(host, "stop", given) == codes.SUCCESS
        assert not host.processes


def test_another_guest_that_took_the_name_of_a_remembered_one_is_not_ours(host, libvirt, config):
    assert call(host, "start") == codes.SUCCESS
    libvirt.end(libvirt.guests[0])
    libvirt.run_guest("web1", OTHER, pid=900)
    assert call(host, "monitor") == codes.NOT_RUNNING
    assert call(host, "stop") == codes.SUCCESS
    assert list(host.processes) == [900]


class TestNotStartedByUs:
    """The guest ran when the cluster was told of it, as one does that was adopted."""

    def test_who_it_is_outlives_its_definition(self, host, libvirt, config):
        libvirt.run_guest()
        assert call(host, "monitor", interval=10.0) == codes.SUCCESS
        host.files.pop(CONFIG)
        assert call(host, "monitor", interval=10.0) == codes.SUCCESS
        assert call(host, "stop") == codes.SUCCESS
        assert not host.processes

    def test_it_is_written_down_once(self, host, libvirt, config, monkeypatch):
        written = []
        monkeypatch.setattr(host, "write", lambda path, text, mode=0: written.append(path) or put(path, text))
        put = type(host).write.__get__(host)
        libvirt.run_guest()
        assert call(host, "monitor") == codes.SUCCESS
        assert written == [KNOWN]
        for _ in range(3):
            assert call(host, "monitor", interval=10.0) == codes.SUCCESS
        assert written == [KNOWN, REMEMBERED]

    def test_a_node_that_cannot_write_it_down_has_a_healthy_guest_all_the_same(
        self, host, libvirt, config, monkeypatch, capfd
    ):
        def full(path, text, mode=0):
            raise OSError(28, "No space left on device")

        monkeypatch.setattr(host, "write", full)
        libvirt.run_guest()
        assert call(host, "monitor", interval=10.0) == codes.SUCCESS
        assert reason(capfd) == ""


def test_a_persistent_domain_of_the_same_definition_stays_as_it_was(host, libvirt, config):
    kept = libvirt.define_guest()
    kept.xml = definition(more="<!-- libvirt's own -->")
    assert call(host, "start") == codes.SUCCESS
    assert call(host, "stop") == codes.SUCCESS
    (left,) = libvirt.guests
    assert (left.is_persistent, left.xml) == (True, kept.xml)


@pytest.mark.parametrize("given", [None, {"domain": "web1"}], ids=["config", "domain"])
class TestAgainstLibvirt:
    """What libvirt would do by itself, or has kept, speaks against a start."""

    def test_autostart_is_refused_with_the_command_that_ends_it(self, host, libvirt, config, given, capfd):
        libvirt.define_guest().starts_with_host = True
        assert call(host, "start", given) == codes.ERR_INSTALLED
        assert "virsh autostart --disable 'web1'" in reason(capfd)
        assert not host.processes
        assert REMEMBERED not in host.files
        assert call(host, "validate-all", given, level=10) == codes.ERR_INSTALLED
        assert call(host, "validate-all", given) == codes.SUCCESS

    def test_a_managed_save_that_may_be_older_than_the_disks_is_refused(self, host, libvirt, config, given, capfd):
        libvirt.define_guest().is_saved = True
        assert call(host, "start", given) == codes.ERR_INSTALLED
        assert "virsh managedsave-remove 'web1'" in reason(capfd)
        assert not host.processes

    def test_neither_keeps_a_running_guest_from_being_seen_and_stopped(self, host, libvirt, config, given):
        guest = libvirt.run_guest()
        guest.is_persistent = guest.starts_with_host = guest.is_saved = True
        assert call(host, "start", given) == codes.SUCCESS
        assert call(host, "monitor", given) == codes.SUCCESS
        assert call(host, "stop", given) == codes.SUCCESS
        assert not host.processes


@pytest.mark.parametrize(
    ("name", "uuid"), [("web1", OTHER), ("old-name", UUID)], ids=["name-of-another", "uuid-of-another"]
)
def test_a_name_or_uuid_that_is_taken_is_refused_with_both_numbers(host, libvirt, config, name, uuid, capfd):
    libvirt.define_guest(name, uuid)
    assert call(host, "start") == codes.ERR_INSTALLED
    message = reason(capfd)
    assert f"the domain {name} with UUID {uuid}" in message
    assert f"web1 with {UUID}" in message
    assert "create" not in libvirt.calls


def test_a_running_guest_of_the_same_name_and_another_uuid_is_refused_and_not_taken_for_ours(
    host, libvirt, config, capfd
):
    libvirt.run_guest("web1", OTHER)
    assert call(host, "monitor") == codes.NOT_RUNNING
    assert call(host, "start") == codes.ERR_GENERIC
    assert f"the running guest web1 with UUID {OTHER}" in reason(capfd)
    assert call(host, "stop") == codes.SUCCESS
    assert host.processes


def test_a_guest_that_runs_on_the_disks_of_the_definition_is_ours_whatever_its_uuid(host, libvirt):
    """Each node was given a file without a UUID, and libvirt made another one on each."""
    disks = "<devices><disk type='file'><source file='/srv/web1.img'/><target dev='vda'/></disk></devices>"
    host.files[CONFIG] = definition(more=disks).encode()
    libvirt.run_guest("web1", OTHER)
    status = f"{STATUS_FOLDER}/web1.xml"
    host.files[status] = host.files[status].replace(b"  </domain>", f"{disks}</domain>".encode())
    assert call(host, "monitor") == codes.SUCCESS
    assert call(host, "stop") == codes.SUCCESS
    assert not host.processes


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({}, "neither config nor domain is set"),
        ({"config": CONFIG, "domain": "web1"}, "are both set"),
        ({"domain": "/etc/web1.xml"}, "goes into config"),
    ],
)
def test_exactly_one_thing_names_the_guest(host, libvirt, config, given, message, capfd):
    for action in ("start", "validate-all"):
        assert call(host, action, given) == codes.ERR_CONFIGURED
        assert message in reason(capfd)


@pytest.mark.parametrize(
    ("given", "uri"),
    [
        ("qemu:///session", "qemu:///session"),
        # A libvirt that is asked there knows nothing of any guest, and says so in an error.
        ("qemu:///sytem", "qemu:///system"),
        ("xen:///system", "qemu:///system"),
        ("test:///default", "qemu:///system"),
    ],
)
def test_the_hypervisor_that_is_asked_is_always_one(host, libvirt, config, given, uri, monkeypatch):
    asked = []

    def connect(host, uri, left):
        asked.append(uri)
        return libvirt(host, uri, left)

    monkeypatch.setattr("kvmha.tools.libvirt.Libvirt", connect)
    monkeypatch.setattr("kvmha.tools.libvirt.LocalLibvirt", connect)
    assert call(host, "monitor", hypervisor=given) == codes.NOT_RUNNING
    assert call(host, "stop", hypervisor=given) == codes.SUCCESS
    libvirt.run_guest()
    assert call(host, "stop", hypervisor=given) == codes.SUCCESS
    assert not host.processes
    assert set(asked) == {uri}


def test_a_definition_on_a_file_system_that_hangs_costs_its_share_of_the_time(host, libvirt, capfd):
    host.files[CONFIG] = HANGS
    assert call(host, "start") == codes.ERR_GENERIC
    assert "could not be read within 10 s" in reason(capfd)
    # A copy that somebody tries something on is no guest.
    host.processes[700] = ("qemu-system-x86_64", "-name", "web1-try", "-uuid", "70726f6f-6600-4000-8000-000000000001")
    assert call(host, "monitor") == codes.NOT_RUNNING
    assert call(host, "stop") == codes.SUCCESS
    del host.processes[700]
    libvirt.run_guest("mail")
    assert call(host, "monitor") == codes.ERR_INSTALLED
    assert "cannot tell whether the guest runs here" in reason(capfd)
    assert call(host, "stop") == codes.ERR_GENERIC
    host.files[REMEMBERED] = f"source={CONFIG}\nname=mail\nuuid={UUID}\n".encode()
    assert call(host, "monitor") == codes.SUCCESS
    assert call(host, "stop") == codes.SUCCESS
    assert not host.processes


class TestDefinitionOnAMount:
    """The cluster mounts the definition's file system, and has not done so here."""

    PATH = "/vma/machine.xml"

    def answers(self, host):
        return [call(host, action, config=self.PATH) for action in ("monitor", "stop")]

    def run_on_disk(self, host, libvirt, name, disk):
        libvirt.run_guest(name, OTHER, pid=900)
        element = f"<devices><disk type='file'><source file='{disk}'/><target dev='vda'/></disk></devices></domain>"
        status = f"{STATUS_FOLDER}/{name}.xml"
        host.files[status] = host.files[status].replace(b"  </domain>", element.encode())

    @pytest.mark.parametrize("name", ["scratch", "web10", "web1-old", "web", "vm"])
    @pytest.mark.parametrize("trouble", ["", UNREACHABLE])
    def test_it_is_not_running_beside_a_guest_that_nobody_knows(self, host, libvirt, name, trouble):
        self.run_on_disk(host, libvirt, name, "/vmab/disk.img")
        libvirt.trouble[""] = trouble
        assert self.answers(host) == [codes.NOT_RUNNING, codes.SUCCESS]
        assert list(host.processes) == [900]

    @pytest.mark.parametrize(
        ("name", "disk"), [("web1", "/a.img"), ("VM_web1", "/a.img"), ("Machine", "/a.img"), ("mail", "/vma/x/a.img")]
    )
    def test_a_guest_with_its_name_or_on_its_mount_is_neither_missed_nor_stopped(self, host, libvirt, name, disk):
        self.run_on_disk(host, libvirt, name, disk)
        assert self.answers(host) == [codes.ERR_INSTALLED, codes.ERR_GENERIC]
        assert list(host.processes) == [900]

    def test_a_guest_that_was_started_from_another_path_is_not_missed(self, host, libvirt):
        host.files[CONFIG] = definition("mail").encode()
        assert call(host, "start") == codes.SUCCESS
        assert self.answers(host) == [codes.ERR_INSTALLED, codes.ERR_GENERIC]

    @pytest.mark.parametrize("actions", ["monitor", "start stop"])
    @pytest.mark.parametrize("uuid", [UUID, ""])
    @pytest.mark.parametrize("file", [FileNotFoundError(2, "No such file or directory"), HANGS])
    def test_a_node_that_has_read_it_once_knows_the_guest_among_others(self, host, libvirt, actions, uuid, file):
        host.files[self.PATH] = definition("mail", uuid).encode()
        for action in actions.split():
            call(host, action, config=self.PATH)
        host.files[self.PATH] = file
        self.run_on_disk(host, libvirt, "scratch", "/vma/scratch.img")
        assert self.answers(host) == [codes.NOT_RUNNING, codes.SUCCESS]
        libvirt.run_guest("mail")
        assert self.answers(host) == [codes.DEGRADED, codes.SUCCESS]
        assert list(host.processes) == [900]

    def test_what_another_file_defined_does_not_count(self, host, libvirt):
        host.files[CONFIG] = definition("mail").encode()
        assert call(host, "monitor") == codes.NOT_RUNNING
        libvirt.run_guest("mail")
        assert self.answers(host) == [codes.NOT_RUNNING, codes.SUCCESS]
        assert host.processes


class TestNoUuid:
    """The definition leaves it to libvirt to make a UUID, which is another one at every start."""

    @pytest.fixture(autouse=True)
    def _definition(self, host):
        host.files[CONFIG] = definition(uuid="").encode()

    def test_it_is_started_with_a_warning(self, host, libvirt, log):
        assert call(host, "start") == codes.SUCCESS
        assert any(": no <uuid>" in line for line in log)

    def test_it_is_found_by_its_exact_name_and_then_by_both(self, host, libvirt):
        libvirt.run_guest("web10", OTHER)
        assert call(host, "monitor") == codes.NOT_RUNNING
        libvirt.run_guest("web1", UUID, pid=735)
        assert call(host, "migrate_from") == codes.SUCCESS
        assert f"uuid={UUID}" in host.files[REMEMBERED].decode()


@pytest.mark.parametrize(
    ("state", "code"),
    [
        ("", codes.ERR_INSTALLED),
        (" persistent_state='yes'", codes.SUCCESS),
        (" persistent_state='no'", codes.SUCCESS),
    ],
    ids=["unsaid", "kept", "forgotten-on-purpose"],
)
def test_a_transient_guest_does_not_lose_its_tpm_unasked(host, libvirt, state, code, capfd):
    tpm = f"<devices><tpm model='tpm-crb'><backend type='emulator' version='2.0'{state}/></tpm></devices>"
    host.files[CONFIG] = definition(more=tpm).encode()
    host.commands[crm_attribute.read_property_argv("kvmha-firmware-web1")] = (crm_attribute.NO_SUCH, "", "")
    assert call(host, "start") == code
    assert ("persistent_state='yes'" in reason(capfd)) is (code != codes.SUCCESS)
    # Of a guest that is defined in libvirt, the state is kept in any case.
    libvirt.guests.clear()
    host.processes.clear()
    libvirt.define_guest().xml = definition(more=tpm)
    assert call(host, "start") == codes.SUCCESS


NAMES = ["web.1", "webX1", "c++vm", "cvm", "vm 7", "vm", "a,b", "a", "ünï", "uni", "(x|y)", "web1&amp;"]


@pytest.mark.parametrize("uuid", [True, False], ids=["uuid", "name-only"])
def test_names_are_told_apart_side_by_side(host, libvirt, uuid):
    """Each is seen where only the others run, without libvirt, and each is stopped alone."""
    extra = "<metadata><app xmlns='urn:x'><name>web.1</name><uuid>none</uuid></app></metadata>"
    uuids = [f"3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a{number:02x}" for number in range(0x10, 0x10 + len(NAMES))]
    for number, name in enumerate(NAMES):
        host.files[f"/{number}.xml"] = definition(name, uuids[number] if uuid else "", extra).encode()
    for number, name in enumerate(NAMES):
        assert call(host, "monitor", {"config": f"/{number}.xml"}) == codes.NOT_RUNNING, name
        plain = name.replace("&amp;", "&")
        libvirt.run_guest(plain, uuids[number], pid=500 + number)
        assert call(host, "monitor", {"config": f"/{number}.xml"}) == codes.SUCCESS, name
        assert call(host, "monitor", {"domain": plain}) == codes.SUCCESS, name
    libvirt.trouble[""] = UNREACHABLE
    for number, name in enumerate(NAMES):
        assert call(host, "stop", {"config": f"/{number}.xml"}) == codes.SUCCESS
        assert sorted(host.processes) == list(range(501 + number, 500 + len(NAMES))), name


@pytest.mark.parametrize("param", ["migration_downtime", "monitor_scripts", "on_paused", "force_stop"])
def test_a_changed_tuning_parameter_is_taken_over_without_touching_the_guest(host, libvirt, config, param):
    libvirt.run_guest()
    value = {"migration_downtime": "50", "monitor_scripts": "/bin/true", "on_paused": "running", "force_stop": "1"}
    before = dict(host.files), dict(host.processes)
    assert call(host, "reload-agent", **{param: value[param]}) == codes.SUCCESS
    assert (host.files, host.processes, libvirt.calls) == (*before, [])


@pytest.mark.parametrize("wrong", [{"migration_speed": "10M"}, {"migration_user": "virt"}, {"snapshot": "states"}])
def test_a_slip_in_a_parameter_of_a_running_guest_does_not_end_it_and_shows(host, libvirt, config, wrong, log, capfd):
    assert call(host, "start") == codes.SUCCESS
    log.clear()
    remembered = host.files[REMEMBERED]
    assert call(host, "reload-agent", **wrong) == codes.SUCCESS
    assert [name for name in wrong if name in log[0]] == list(wrong)
    assert call(host, "monitor", **wrong) == codes.SUCCESS
    assert call(host, "monitor", interval=10.0, **wrong) == codes.DEGRADED
    assert reason(capfd).startswith(f"web1 runs, but could not start again: {next(iter(wrong))}=")
    assert call(host, "reload-agent") == codes.SUCCESS
    assert call(host, "monitor", interval=10.0) == codes.SUCCESS
    assert host.files[REMEMBERED] == remembered


def test_a_process_that_is_known_by_its_uuid_alone_has_its_name_from_there(host):
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.tools.qemu import qemu_process

    host.processes[7] = qemu_cmdline("a,b", UUID)
    assert qemu_process.complete_identity(host, GuestIdentity(uuid=UUID)) == GuestIdentity(name="a,b", uuid=UUID)
    assert qemu_process.complete_identity(host, GuestIdentity(uuid=OTHER)) == GuestIdentity(uuid=OTHER)
    assert qemu_process.find_processes(host, GuestIdentity()) == []


def test_a_probe_does_not_wait_for_the_record_on_a_disk_that_hangs(host, libvirt):
    host.files.update({CONFIG: definition().encode(), KNOWN: HANGS})
    libvirt.run_guest()
    assert call(host, "monitor", {"config": CONFIG}) == codes.SUCCESS


@pytest.mark.parametrize(("is_any_running", "code"), [(False, codes.SUCCESS), (True, codes.ERR_GENERIC)])
def test_a_record_that_hangs_is_not_taken_for_none(host, libvirt, is_any_running, code):
    host.files.pop(CONFIG, None)
    host.files[KNOWN] = HANGS
    if is_any_running:
        libvirt.run_guest("shop", OTHER)
    assert (call(host, "stop"), host.killed) == (code, [])
