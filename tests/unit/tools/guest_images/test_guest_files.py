"""What a clone and guest set change in a guest's files. tests/backups/test_clone.py has the real libguestfs."""

from __future__ import annotations

import contextlib
import functools
import glob
import shutil
import tempfile

import pytest

from kvmha.host import Host
from kvmha.tools.guest_images import guest_cloud_init, system_identity

OLD_KEY = "-----BEGIN OPENSSH PRIVATE KEY-----\nof the origin\n"

USUAL_KEY = "/etc/ssh/ssh_host_ed25519_key"

SEEDED = {
    "/etc/cloud/cloud.cfg": "system_info: {network: {renderers: [network-manager]}}\n",
    "/etc/cloud/cloud-init.disabled": "",
    "/var/lib/cloud/instance/datasource": "DataSourceNoCloud",
}

OF_CLOUD_INIT = {
    "/etc/NetworkManager/system-connections/cloud-init-enp1s0.nmconnection": "[connection]\n",
    "/etc/systemd/network/10-cloud-init-enp1s0.network": "[Match]\n",
    "/etc/sysconfig/network-scripts/ifcfg-enp1s0": "# Created by cloud-init automatically, do not edit.\n",
    "/etc/sysconfig/network/ifroute-enp1s0": "# Created by cloud-init on instance boot automatically, do not edit.\n",
}

OF_PEOPLE = {
    "/etc/NetworkManager/system-connections/vpn.nmconnection": "[connection]\n",
    "/etc/sysconfig/network-scripts/ifcfg-enp2s0": "BOOTPROTO=dhcp\n",
}

NO_NETWORK = {"/etc/cloud/cloud.cfg.d/99-disable-network-config.cfg": "network: {config: disabled}\n"}


class Folder:
    """A folder with the calls of libguestfs's handle. Its links must be relative."""

    def __init__(self, root):
        self.root = root

    def at(self, path):
        return self.root / path.lstrip("/")

    def put(self, files):
        for path, text in files.items():
            self.at(path).parent.mkdir(parents=True, exist_ok=True)
            self.at(path).write_text(text)

    def exists(self, path):
        return self.at(path).exists()

    def is_symlink(self, path):
        return self.at(path).is_symlink()

    def is_file(self, path, *, followsymlinks=False):
        return self.at(path).is_file() and (followsymlinks or not self.is_symlink(path))

    def realpath(self, path):
        return f"/{self.at(path).resolve().relative_to(self.root.resolve())}"

    def glob_expand(self, pattern):
        return [path.removeprefix(str(self.root)) for path in glob.glob(f"{self.root}{pattern}")]

    def read_file(self, path):
        return self.at(path).read_bytes()

    def write(self, path, content):
        self.at(path).write_bytes(content)

    def touch(self, path):
        self.at(path).touch()

    def mkdir_p(self, path):
        self.at(path).mkdir(parents=True, exist_ok=True)

    def chmod(self, mode, path):
        self.at(path).chmod(mode)

    def rm_f(self, path):
        self.at(path).unlink(missing_ok=True)

    def rm_rf(self, path):
        shutil.rmtree(self.at(path), ignore_errors=True)

    def sync(self):
        """A folder needs none of these."""

    umount_all = shutdown = sync


@pytest.fixture
def system(tmp_path, monkeypatch):
    folder = Folder(tmp_path / "guest")
    folder.put({"/etc/hostname": "web1\n", "/etc/ssh/sshd_config": f"#HostKey {USUAL_KEY}\n"})
    for module in (system_identity, guest_cloud_init):
        monkeypatch.setattr(module, "launched", lambda *_sockets, **_how: contextlib.nullcontext(folder))
        monkeypatch.setattr(module, "mount_linux", lambda _handle: "")
    # Only root may write to /run.
    in_tmp = functools.partial(tempfile.TemporaryDirectory, dir=tmp_path)
    monkeypatch.setattr(tempfile, "TemporaryDirectory", lambda **_where: in_tmp())
    return folder


class Keygen(Host):
    """A host whose ssh-keygen writes only the type of the key."""

    def run(self, *argv, **_how):
        kind, path = (argv[argv.index(option) + 1] for option in ("-t", "-f"))
        for suffix in ("", ".pub"):
            self.write(path + suffix, f"new {kind}")


def renew():
    return system_identity.renew(Keygen(), [], "web2", has_seed=False)


def store_seed(*, has_address):
    return guest_cloud_init.store_seed([], lambda _found: {"meta-data": "instance-id: a"}, has_address=has_address)


def test_keys_are_renewed_behind_links_and_wherever_sshd_is_told_to_look(system):
    system.put({"/keep/key": OLD_KEY, "/keep/id": f"{'0' * 32}\n", "/srv/a key": OLD_KEY})
    system.put({"/srv/a key.pub": "ssh-rsa AAAA", "/etc/ssh/sshd_config.d/own.conf": ' hostkey "/srv/a key"\n'})
    system.at(USUAL_KEY).symlink_to("../../keep/key")
    system.at("/etc/machine-id").symlink_to("../keep/id")
    assert not renew().has_old_keys
    assert (system.read_file("/keep/key"), system.read_file("/srv/a key")) == (b"new ed25519", b"new rsa")
    assert b"0" * 32 not in system.read_file("/keep/id")


@pytest.mark.parametrize(
    "files",
    [
        {"/etc/dropbear/dropbear_ed25519_host_key": "of the origin"},
        {"/etc/ssh/sshd_config": "HostKey /etc/ssh/agent.pub\n", "/etc/ssh/agent.pub": "ssh-ed25519 AAAA"},
    ],
    ids=["dropbear", "in an agent"],
)
def test_a_key_that_cannot_be_renewed_is_told_of(system, files):
    system.put(files)
    assert renew().has_old_keys
    assert {path: system.at(path).read_text() for path in files} == files


def test_so_is_one_on_a_file_system_that_is_not_mounted(system):
    assert not renew().has_old_keys
    system.at(USUAL_KEY).symlink_to("../../encrypted/key")
    assert renew().has_old_keys


@pytest.mark.parametrize("change", [renew, functools.partial(store_seed, has_address=True)], ids=["clone", "set"])
@pytest.mark.parametrize("own", [{}, NO_NETWORK], ids=["usual", "network disabled"])
def test_the_old_profiles_of_cloud_init_go_only_if_it_writes_new_ones(system, change, own):
    system.put({**SEEDED, **OF_CLOUD_INIT, **OF_PEOPLE, **own})
    change()
    left = [path for path in (*OF_CLOUD_INIT, *OF_PEOPLE) if system.exists(path)]
    assert left == [*(OF_CLOUD_INIT if own else ()), *OF_PEOPLE]


def test_a_login_leaves_the_profiles_and_an_address_that_would_be_ignored_is_refused(system):
    system.put({**SEEDED, **OF_CLOUD_INIT, **NO_NETWORK})
    assert "keeps its cloud-init from setting addresses" in store_seed(has_address=True)
    assert not system.exists(guest_cloud_init.SEED)
    assert store_seed(has_address=False) == ""
    assert all(map(system.exists, (guest_cloud_init.SEED, *OF_CLOUD_INIT)))
