"""The records and marks of a replica, also on file systems that are full or read-only."""

from __future__ import annotations

import errno

import pytest

from kvmha.host import Host
from kvmha.ocf import state_file
from kvmha.policy.drbd.peer_data import PeerDataAccount, PeerKnowledge
from kvmha.resources.drbd import lasting_file, peer_data_store, split_brain_mark
from tests.fakes import HANGS

RECORD = peer_data_store.path("r0")


def make_read_only(host, monkeypatch, folder):
    def refuse_below(method):
        def call(path, *arguments, **options):
            if path.startswith(folder):
                raise OSError(errno.EROFS, "Read-only file system", path)
            return method(path, *arguments, **options)

        return call

    for name in ("write", "overwrite", "remove", "lock"):
        monkeypatch.setattr(host, name, refuse_below(getattr(host, name)))
    try_open = host.try_open
    monkeypatch.setattr(
        host, "try_open", lambda path, *, write: (refuse_below(try_open) if write else try_open)(path, write=write)
    )


def fill(host, monkeypatch, folder):
    write = host.write

    def write_new(path, text, mode=0o644):
        if text and path.startswith(folder):
            raise OSError(errno.ENOSPC, "No space left on device", path)
        write(path, text, mode)

    monkeypatch.setattr(host, "write", write_new)
    monkeypatch.setattr(host, "overwrite", lambda path, text: (write if host.read(path) else write_new)(path, text))


def test_a_file_is_overwritten_in_its_place(tmp_path):
    path = tmp_path / "record"
    with pytest.raises(FileNotFoundError):
        Host().overwrite(str(path), "new\n")
    path.write_text("older\n")
    with path.open() as opened:
        Host().overwrite(str(path), "new\n")
        assert opened.read() == "new\n\n\n"


@pytest.mark.parametrize("folder", ["/var", "/"])
def test_a_record_on_a_full_var_outlasts_a_reboot(act, host, known, monkeypatch, folder):
    act("monitor")
    fill(host, monkeypatch, folder)
    peer_data_store.set_behind_fenced(host, "r0", ("n2",), 5.0)
    host.remove(lasting_file.SPARES + RECORD)
    assert known().of("n2").standing == "behind"


def test_a_read_only_var_hides_no_newer_peer(act, drbd, host, monkeypatch):
    act("monitor")
    with monkeypatch.context() as patch:
        make_read_only(host, patch, "/var")
        drbd.lose_peer()
        drbd.words["n2"] = {"drbd-data-r0": "went-on"}
        act("monitor")
        drbd.cluster["n2"] = "off"
        assert act("promote") == 1
    act("monitor")
    assert "peer n2 ahead" in host.read(RECORD)
    assert not host.exists(lasting_file.SPARES + RECORD)


def test_a_node_that_has_never_written_to_var_takes_over(act, drbd, host, monkeypatch):
    make_read_only(host, monkeypatch, "/var")
    assert act("monitor") == 0
    drbd.lose_peer()
    drbd.cluster["n2"] = "off"
    assert act("promote") == 0


def test_a_split_brain_ends_although_its_mark_cannot_be_removed(act, host, monkeypatch):
    split_brain_mark.add_to_mark(host, "r0", "n2")
    with monkeypatch.context() as patch:
        make_read_only(host, patch, "/var")
        assert act("monitor") == 0
        assert not split_brain_mark.split_peers(host, "r0")
    act("monitor")
    assert not lasting_file.exists(host, split_brain_mark.mark_path("r0"))


@pytest.mark.parametrize("spoil", [fill, make_read_only])
def test_no_action_fails_without_any_file(act, drbd, host, monkeypatch, spoil):
    drbd.is_up = False
    spoil(host, monkeypatch, "/")
    actions = ("start", "promote", "monitor", "demote", "stop", "stop")
    assert [act(action) for action in actions] == [0, 0, 191, 0, 0, 0]
    assert list(drbd.attributes) == ["drbd-data-r0"], "the score is gone"


def test_a_full_run_keeps_the_state_file_true(host, monkeypatch):
    state_file.write(host, "DRBD", "r0", {"score": "10000"})
    fill(host, monkeypatch, "/run")
    state_file.write(host, "DRBD", "r0", {"score": "-"})
    assert state_file.read(host, "DRBD", "r0") == {"score": "-"}


def test_a_replica_does_not_start_as_if_it_had_never_been_down(act, host, monkeypatch):
    act("monitor")
    make_read_only(host, monkeypatch, "/run")
    assert [act("stop"), act("start")] == [0, 1]


@pytest.mark.parametrize(
    ("line", "base", "has_score"), [("fenced n2\n", "A", True), ("", "A", False), ("fenced n2\n", "0", False)]
)
def test_a_consistent_replica_is_the_newest_only_if_it_went_on_after_a_fencing(act, drbd, host, line, base, has_score):
    """The record without that line is also the one of kvmha 0.3."""
    host.write(RECORD, f"node earlier Primary 1.0 0\npeer n2 behind Secondary 1.0 1.0 0\n{line}")
    drbd.generation = drbd.generation.replace("0" * 16, base * 16, 1)
    drbd.lose_peer()
    drbd.disk = "Consistent"
    drbd.cluster["n2"] = "off"
    act("monitor")
    assert ("1000" in drbd.attributes.values()) == has_score
    drbd.find_peer()
    act("monitor")
    assert "fenced" not in host.read(RECORD)


def test_a_stop_waits_until_a_slow_disk_has_the_record(act, host, monkeypatch):
    def call_slowly(call, *, what, timeout, lock=None):
        if timeout < 25 and host.exists(lasting_file.SPARES + what):
            raise TimeoutError
        host.call_with_timeout(call, what=what, timeout=timeout)

    host.write(RECORD, "node earlier Primary 1.0 0\npeer n2 behind Secondary 1.0 1.0 0\n")
    monkeypatch.setattr(host, "call_in_child", call_slowly)
    assert act("monitor") == 0
    assert "behind" in host.read(RECORD)
    assert act("stop") == 0
    assert "peer n2 equal" in host.read(RECORD)


@pytest.mark.parametrize("jump_s", [300, -300, 10**9, -(10**9)])
def test_a_jump_of_the_clock_does_not_change_for_how_long_a_peer_is_away(drbd, host, monkeypatch, jump_s):
    peer = PeerKnowledge(name="n2", standing="equal", lost=round(host.wall_clock(), 3))
    peer_data_store.write(host, "r0", PeerDataAccount(life="boot-1/1.000", peers=(peer,)))
    wall_clock = host.wall_clock
    monkeypatch.setattr(host, "wall_clock", lambda: wall_clock() + jump_s)
    host.sleep(3)
    peer_data_store.write(host, "r0", peer_data_store.read(host, "r0"))
    assert peer_data_store.read(host, "r0").peers[0].count_away_s(host.wall_clock()) == pytest.approx(3, abs=0.1)
    host.files[peer_data_store.BOOT_ID] = b"boot-2\n"
    assert peer_data_store.read(host, "r0").peers == (peer,)


def test_a_healthy_monitor_leaves_var_alone_and_makes_no_thread_or_child(act, host, monkeypatch):
    act("monitor")
    paths = []

    def note_path(method):
        return lambda path, *arguments, **options: paths.append(path) or method(path, *arguments, **options)

    for name in ("read_bytes", "exists", "kind", "list_names", "write", "remove"):
        monkeypatch.setattr(host, name, note_path(getattr(host, name)))
    monkeypatch.setattr(host, "call_with_timeout", None)
    assert act("monitor") == 0
    assert lasting_file.CACHE + RECORD in paths
    assert not [path for path in paths if path.startswith("/var")]


def test_a_node_whose_var_stops_answering_takes_over(act, drbd, host, monkeypatch):
    act("monitor")
    write = host.write
    host.files[RECORD] = HANGS
    monkeypatch.setattr(
        host, "write", lambda path, *a, **k: host.read(path) if path == RECORD else write(path, *a, **k)
    )
    drbd.lose_peer()
    drbd.cluster["n2"] = "off"
    assert act("promote") == 0


def test_a_record_that_has_never_answered_allows_no_promotion_until_it_does(act, drbd, host):
    act("monitor")
    text = host.files[RECORD]
    host.remove(lasting_file.CACHE + RECORD)
    host.files[RECORD] = HANGS
    drbd.lose_peer()
    drbd.cluster["n2"] = "off"
    assert (act("monitor"), act("promote")) == (190, 1)
    host.files[RECORD] = text
    act("monitor")
    assert peer_data_store.try_to_read(host, "r0")[1] == ""


def test_a_record_that_another_has_changed_counts_while_the_peer_is_away(act, drbd, host):
    act("monitor")
    host.files[RECORD] = host.files[RECORD].replace(b"n2 equal", b"n2 ahead")
    drbd.lose_peer()
    drbd.cluster["n2"] = "off"
    assert act("promote") == 1


@pytest.mark.parametrize("spoil", [fill, make_read_only])
def test_a_cache_that_cannot_be_renewed_hides_no_newer_record(act, host, known, monkeypatch, spoil):
    act("monitor")
    spoil(host, monkeypatch, "/run")
    peer_data_store.set_behind_fenced(host, "r0", ("n2",), 5.0)
    assert known().of("n2").standing == "behind"
