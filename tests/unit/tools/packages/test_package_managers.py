"""What the package managers print about updates, and how their failures are told."""

from __future__ import annotations

import subprocess

import pytest

from kvmha.policy.maintenance.package_updates import PackageUpdate
from kvmha.tools.packages import apt, dnf, zypper

# apt 2.6.1
SIMULATED = """\
Reading package lists...
The following packages have been kept back:
  qemu-utils
1 upgraded, 1 newly installed, 0 to remove and 1 not upgraded.
Inst bash [5.2.15-2+b8] (5.2.15-2+b13 Debian:12.15/oldstable [amd64])
Conf bash (5.2.15-2+b13 Debian:12.15/oldstable [amd64])
Inst linux-image-6.1.0-41-amd64 (6.1.158-1 Debian-Security:12/oldstable-security [amd64])
"""


def test_apt_lists_upgrades_and_new_packages():
    assert apt.parse_updates(SIMULATED) == (
        PackageUpdate(name="bash", version="5.2.15-2+b13", installed="5.2.15-2+b8"),
        PackageUpdate(name="linux-image-6.1.0-41-amd64", version="6.1.158-1"),
    )
    assert apt.parse_updates("0 upgraded, 0 newly installed, 0 to remove and 0 not upgraded.\n") == ()


BROKEN = """\
dpkg: error processing package kvmha-dummy (--configure):
 installed kvmha-dummy package post-installation script subprocess returned error exit status 1
Errors were encountered while processing:
 kvmha-dummy
E: Sub-process /usr/bin/dpkg returned an error code (1)
"""

AWAY = """\
E: Failed to fetch http://deb.example.org/dists/stable/InRelease  Could not connect to deb.example.org:80
E: Some index files failed to download. They have been ignored, or old ones used instead.
"""


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (BROKEN, "kvmha-dummy could not be installed or configured"),
        (
            AWAY,
            "Failed to fetch http://deb.example.org/dists/stable/InRelease  Could not connect to deb.example.org:80",
        ),
        ("killed", ""),
    ],
)
def test_apt_names_what_failed(text, reason):
    assert apt.find_error(text) == reason


LONG = "a-package-with-a-very-long-name-that-does-not-fit-into-a-column"

# dnf 4.14.0
CHECKED = f"""
{LONG}.noarch 1.1.20261220123456-1 local
bash-dummy.noarch                                                      1.1-1                local
"""

# zypper 1.14.42
LISTED = f"""\
<?xml version='1.0'?>
<stream>
<message type="info">Reading installed packages...</message>
<update-status version="0.6">
<update-list>
<update kind="package" name="{LONG}" edition="1.1.20261220123456-1" arch="noarch" edition-old="1.0-1">\
<summary>x</summary><description>x</description><license/><source url="dir:/srv/repo" alias="local"/></update>\
<update kind="package" name="bash-dummy" edition="1.1-1" arch="noarch" edition-old="1.0-1"></update>
</update-list>
</update-status>
</stream>
"""


@pytest.mark.parametrize(("manager", "text", "installed"), [(dnf, CHECKED, ""), (zypper, LISTED, "1.0-1")])
def test_dnf_and_zypper_list_packages_with_long_names(manager, text, installed):
    assert manager.parse_updates(text) == (
        PackageUpdate(name=LONG, version="1.1.20261220123456-1", installed=installed),
        PackageUpdate(name="bash-dummy", version="1.1-1", installed=installed),
    )


def test_dnf_and_zypper_name_the_repository_that_is_away():
    dnf_error = "Error: Failed to download metadata for repo 'away': Cannot download repomd.xml\n"
    assert dnf.find_error(dnf_error).startswith("Failed to download metadata for repo 'away'")
    zypper_error = """\
Repository 'away' is invalid.
[away|dir:/srv/none] Valid metadata not found at specified URL

Some of the repositories have not been refreshed because of an error.
"""
    assert zypper.find_error(zypper_error) == "[away|dir:/srv/none] Valid metadata not found at specified URL"


@pytest.mark.parametrize("manager", [apt.MANAGER, dnf.MANAGER, zypper.MANAGER], ids=lambda manager: manager.name)
def test_a_kernel_needs_a_reboot_and_a_shell_does_not(manager):
    def update(name):
        return [PackageUpdate(name=name, version="1")]

    kernel = {"apt": "linux-image-amd64", "dnf": "kernel-core", "zypper": "kernel-default"}[manager.name]
    assert manager.has_kernel(update(kernel))
    assert manager.is_reboot_needed(update(kernel))
    assert manager.is_reboot_needed(update("systemd"))
    assert not manager.has_kernel(update("systemd"))
    assert not manager.is_reboot_needed(update("bash"))


def test_zypper_waits_for_packagekit():
    manager = zypper.MANAGER
    assert all("ZYPP_LOCK_TIMEOUT=300" in command for command in (manager.refresh, manager.list_updates))
    assert "ZYPP_LOCK_TIMEOUT=300 zypper" in manager.install


@pytest.mark.parametrize("code", [0, 100])
def test_apt_installs_while_no_package_can_start_the_cluster(tmp_path, code):
    for name, result in (("systemctl", 0), ("dpkg", 1), ("apt-get", code)):
        program = tmp_path / name
        program.write_text(f'#!/bin/sh\necho "{name} $*" >> {tmp_path}/done\nexit {result}\n')
        program.chmod(0o755)
    done = subprocess.run(["/bin/sh", "-c", apt.INSTALL], env={"PATH": str(tmp_path)}, check=False)
    assert done.returncode == code
    first, *_, installed, last = (tmp_path / "done").read_text().splitlines()
    assert first == "systemctl --runtime mask pacemaker corosync"
    assert "upgrade" in installed
    assert last == "systemctl --runtime unmask pacemaker corosync"
