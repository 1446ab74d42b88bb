"""kvmha install-agents: links that the system's Python can follow, and nothing of others touched."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path
from subprocess import run

import pytest

import kvmha
from kvmha.actions import installation
from kvmha.cli.main import main
from kvmha.errors import UserError
from kvmha.tools.linux.useradd import add_service_user
from kvmha.tools.systemd import systemctl
from tests.fakes import FakeHost

LIBRARY = Path(kvmha.__file__).resolve().parent

HOOK = "etc/libvirt/hooks/qemu.d/kvmha"


def install(root: Path, *more: str) -> int:
    return main(["install-agents", "--root", str(root), *more])


def tree(root: Path) -> dict[str, str]:
    """Return every file and link below a folder with its text or target."""
    return {
        str(path.relative_to(root)): os.readlink(path) if path.is_symlink() else path.read_text()
        for path in sorted(root.rglob("*"))
        if path.is_symlink() or path.is_file()
    }


def test_every_agent_and_handler_and_the_library_are_linked(tmp_path: Path, checkout: Path) -> None:
    assert install(tmp_path) == 0
    wanted = {f"usr/lib/ocf/resource.d/kvmha/{agent.name}": str(agent) for agent in (checkout / "agents").iterdir()}
    wanted.update({f"usr/lib/kvmha/{handler.name}": str(handler) for handler in (checkout / "handlers").iterdir()})
    wanted["usr/lib/ocf/lib/kvmha/kvmha"] = str(checkout / "kvmha")
    wanted[HOOK] = (checkout / "packaging/libvirt-hook/kvmha").read_text()
    assert tree(tmp_path) == wanted


def test_the_hook_is_a_file_that_is_renewed_and_another_s_is_kept(tmp_path: Path) -> None:
    install(tmp_path)
    hook = tmp_path / HOOK
    wanted = tree(tmp_path)
    hook.write_text(f"{wanted[HOOK]}# of an earlier release\n")
    hook.chmod(0o644)
    assert install(tmp_path) == 0
    assert (tree(tmp_path), hook.lstat().st_mode) == (wanted, 0o100755)
    hook.write_text("an administrator's")
    assert (install(tmp_path), install(tmp_path, "--remove")) == (2, 0)
    assert tree(tmp_path) == {HOOK: "an administrator's"}


def test_the_libvirt_that_runs_is_told_of_the_hook(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    host = FakeHost()
    reload = ("systemctl", "reload", "virtqemud.service")
    host.commands[systemctl.show_argv("libvirtd.service", "virtqemud.service")] = (
        "Id=libvirtd.service\nActiveState=inactive\n\nId=virtqemud.service\nActiveState=active"
    )
    host.commands[reload] = host.commands["sh", str(installation.UPGRADE_CHECK), str(tmp_path)] = ""
    monkeypatch.setattr(installation, "is_running_system", lambda _root, _host: True)
    monkeypatch.setattr(installation, "installed_files", lambda _folder: [])
    installation.install(host, tmp_path, tmp_path / "ocf", is_dry_run=False, report=print)
    assert host.ran[-1] == reload


def test_a_second_time_changes_nothing(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    install(tmp_path)
    agent = tmp_path / "usr/lib/ocf/resource.d/kvmha/VirtualDomain"
    before = agent.lstat()
    capsys.readouterr()
    assert install(tmp_path) == 0
    after = agent.lstat()
    # Reading a link may change its time of access.
    assert (after.st_ino, after.st_ctime_ns) == (before.st_ino, before.st_ctime_ns)
    assert capsys.readouterr().out == f"{tmp_path}/usr/lib/ocf: all links exist\n"


def test_a_linked_agent_runs_with_the_systems_python(tmp_path: Path) -> None:
    install(tmp_path, "--ocf-root", "/ocf")
    agent = tmp_path / "ocf/resource.d/kvmha/FloatingIP"
    done = run([agent, "meta-data"], capture_output=True, text=True, check=False, cwd="/", env={})
    assert done.stderr == ""
    assert '<resource-agent name="FloatingIP"' in done.stdout
    assert done.returncode == 0


def test_links_to_another_kvmha_are_renewed(tmp_path: Path) -> None:
    install(tmp_path)
    wanted = tree(tmp_path)
    agent = tmp_path / "usr/lib/ocf/resource.d/kvmha/VirtualDomain"
    agent.unlink()
    agent.symlink_to("/opt/gone/share/kvmha/agents/VirtualDomain")
    assert install(tmp_path) == 0
    assert tree(tmp_path) == wanted


@pytest.mark.parametrize(
    "more",
    [
        pytest.param((), id="install"),
        pytest.param(("--dry-run",), id="dry-run"),
        pytest.param(("--remove",), id="remove"),
    ],
)
def test_foreign_files_are_named_and_nothing_is_changed(
    tmp_path: Path, more: tuple[str, ...], capsys: pytest.CaptureFixture[str]
) -> None:
    folder = tmp_path / "usr/lib/ocf/resource.d/kvmha"
    folder.mkdir(parents=True)
    (folder / "VirtualDomain").write_text("a package's")
    (folder / "FloatingIP").symlink_to("../heartbeat/IPaddr2")
    before = tree(tmp_path)
    assert install(tmp_path, *more) == 2
    assert tree(tmp_path) == before
    message = capsys.readouterr().err
    assert f"{folder}/VirtualDomain" in message
    assert f"{folder}/FloatingIP" in message
    assert "if a package has installed it, remove that package" in message


def test_remove_leaves_no_trace_of_its_own(tmp_path: Path) -> None:
    install(tmp_path)
    other = tmp_path / "usr/lib/ocf/resource.d/heartbeat/IPaddr2"
    other.parent.mkdir()
    other.write_text("another's")
    assert install(tmp_path, "--remove") == 0
    assert tree(tmp_path) == {"usr/lib/ocf/resource.d/heartbeat/IPaddr2": "another's"}
    assert not (tmp_path / "usr/lib/ocf/resource.d/kvmha").exists()
    assert not (tmp_path / "usr/lib/ocf/lib/kvmha").exists()
    assert install(tmp_path, "--remove") == 0


def test_in_an_image_the_links_are_true_inside_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    inside = tmp_path / "usr/share/kvmha/agents/VirtualDomain"
    monkeypatch.setattr("kvmha.actions.installation.shipped_files", lambda kind: [inside] if kind == "agents" else [])
    install(tmp_path)
    assert tree(tmp_path)["usr/lib/ocf/resource.d/kvmha/VirtualDomain"] == "/usr/share/kvmha/agents/VirtualDomain"


UNITS = "usr/local/lib/systemd/system"


@pytest.fixture
def pip_files(tmp_path: Path, checkout: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """What pip would have put below a prefix, recorded for this library; without the agents, which a checkout has."""
    prefix = tmp_path / "prefix"
    for folder, source in (
        ("share/kvmha/systemd", "packaging/systemd"),
        ("share/kvmha/cluster-templates/shared/systemd", "cluster-templates/shared/systemd"),
        ("share/bash-completion/completions", "packaging/bash-completion"),
    ):
        shutil.copytree(checkout / source, prefix / folder)
    (prefix / "bin").mkdir()
    (prefix / "bin/kvmha").touch()
    monkeypatch.setattr(
        "kvmha.actions.installation.installed_files", lambda folder: sorted((prefix / folder).iterdir())
    )
    return prefix


def test_after_pip_the_units_come_too_and_those_that_packages_enable_are_on(tmp_path: Path, pip_files: Path) -> None:
    root = tmp_path / "root"
    assert install(root) == 0
    links = tree(root)
    shipped = {unit.name for unit in (pip_files / "share/kvmha/systemd").iterdir()} - {"kvmha.preset"}
    assert {name.rpartition("/")[2] for name in links if name.rpartition("/")[0] == UNITS} == shipped
    assert links[f"{UNITS}/kvmha-backup.timer"] == str(pip_files / "share/kvmha/systemd/kvmha-backup.timer")
    assert f"{UNITS}/timers.target.wants/kvmha-backup.timer" in links
    assert f"{UNITS}/paths.target.wants/kvmha-incidents.path" in links
    assert f"{UNITS}/timers.target.wants/kvmha-survivor.timer" not in links
    assert links[f"{UNITS}/pacemaker.service.d/kvmha.conf"].endswith("/shared/systemd/pacemaker.conf")
    assert links["usr/bin/kvmha"] == str(pip_files / "bin/kvmha")
    assert install(root) == 0
    assert tree(root) == links


def test_remove_takes_the_units_away_and_leaves_those_of_others(tmp_path: Path, pip_files: Path) -> None:
    root = tmp_path / "root"
    install(root)
    (root / UNITS / "kvmha-mine.service").write_text("an administrator's")
    assert install(root, "--remove") == 0
    assert tree(root) == {f"{UNITS}/kvmha-mine.service": "an administrator's"}


def test_a_unit_that_is_there_already_is_named_and_kept(
    tmp_path: Path, pip_files: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    unit = tmp_path / "root" / UNITS / "kvmha-backup.timer"
    unit.parent.mkdir(parents=True)
    unit.write_text("an administrator's")
    assert install(tmp_path / "root") == 2
    assert tree(tmp_path / "root") == {f"{UNITS}/kvmha-backup.timer": "an administrator's"}
    assert f"{unit}: not made by kvmha install-agents" in capsys.readouterr().err


def test_what_pip_has_put_in_its_place_itself_needs_no_link(tmp_path: Path, pip_files: Path) -> None:
    # As with the prefix /usr.
    (tmp_path / "usr").symlink_to(pip_files)
    assert install(tmp_path) == 0
    assert not (pip_files / "bin/kvmha").is_symlink()
    assert install(tmp_path, "--remove") == 0
    assert (pip_files / "bin/kvmha").is_file()


def test_on_the_running_system_timers_start_and_the_cluster_manager_is_ordered() -> None:
    host = FakeHost()
    states = {
        "kvmha-alerts.timer": ("masked", "inactive"), "kvmha-backup.timer": ("loaded", "inactive"),
        "kvmha-exporter.service": ("loaded", "active"),
        "pacemaker.service": ("loaded", "active"), "pacemaker_remote.service": ("not-found", "inactive"),
    }  # fmt: skip
    host.commands[systemctl.show_argv(*states)] = "\n\n".join(
        f"Id={name}\nLoadState={load}\nActiveState={active}" for name, (load, active) in states.items()
    )
    start = ("systemctl", "start", "kvmha-backup.timer", "virt-guest-shutdown.target")
    restart = ("systemctl", "try-restart", "kvmha-exporter.service")
    host.commands |= {("systemctl", "daemon-reload"): "", start: "", restart: ""}
    installation.start_units(host, ["kvmha-alerts.timer", "kvmha-backup.timer"])
    assert host.ran[-2:] == [start, restart]


@pytest.mark.parametrize(("version", "is_refused"), [("3 6", True), ("3 9", False), ("3 13", False)])
def test_a_system_whose_python_is_too_old_gets_no_agents(version: str, is_refused: bool) -> None:
    host = FakeHost()
    command = "import sys; print(*sys.version_info[:2])"
    host.commands["/usr/bin/python3", "-IS", "-c", command] = f"{version}\n"
    if not is_refused:
        installation.check_system_python(host)
        return
    with pytest.raises(UserError, match=r"^/usr/bin/python3: version 3\.6, and the agents need 3\.9 or later"):
        installation.check_system_python(host)


def test_the_exporter_s_user_is_added_once(tmp_path: Path) -> None:
    host = FakeHost()
    assert not add_service_user(host, "kvmha-exporter", str(tmp_path))
    host.files[f"{tmp_path}/etc/passwd"] = b"root:x:0:0:root:/root:/bin/bash\n"
    host.commands[
        "useradd", "--prefix", str(tmp_path), "--system", "--user-group", "--no-create-home", "--home-dir",
        "/nonexistent", "--shell", "/usr/sbin/nologin", "kvmha-exporter",
    ] = ""  # fmt: skip
    assert add_service_user(host, "kvmha-exporter", str(tmp_path))
    host.files[f"{tmp_path}/etc/passwd"] = b"kvmha-exporter:x:995:995::/nonexistent:/usr/sbin/nologin\n"
    assert not add_service_user(host, "kvmha-exporter", str(tmp_path))


def test_a_dry_run_names_the_links_of_the_real_one_and_changes_nothing(
    tmp_path: Path, pip_files: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    root = tmp_path / "root"
    for more, key in (((), "linked"), (("--remove",), "removed")):
        before = sorted(tmp_path.rglob("*"))
        assert install(root, *more, "--dry-run", "--json") == 0
        planned = json.loads(capsys.readouterr().out)
        assert sorted(tmp_path.rglob("*")) == before
        assert planned["dry_run"]
        assert planned[key]
        assert install(root, *more, "--json") == 0
        assert json.loads(capsys.readouterr().out) == {**planned, "dry_run": False}


def test_a_dry_run_on_the_running_system_starts_and_stops_no_unit(
    tmp_path: Path, pip_files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The links are below a folder of the test, which counts as the running system."""
    root = tmp_path / "root"
    host = FakeHost()
    lines = []
    install(root)
    check = ("sh", str(installation.UPGRADE_CHECK), str(root))
    host.commands[check] = ""
    host.files[f"{root}/etc/passwd"] = b"root:x:0:0:root:/root:/bin/bash\n"
    monkeypatch.setattr(installation, "is_running_system", lambda _root, _host: True)
    for change in (installation.install, installation.remove):
        change(host, root, root / "usr/lib/ocf", is_dry_run=True, report=lines.append)
    assert host.ran == [check]
    assert {"start", "stop"} <= {line.split()[1] for line in lines}
