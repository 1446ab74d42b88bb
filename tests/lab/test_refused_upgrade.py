"""dpkg and apt leave all four packages as they are on a stopped node with a DRBDPrimary, in a chroot."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from kvmha.host import Host
from kvmha.lab import image, kvmha_package
from tests.lab import image_shell
from tests.lab.earlier_release import LAST_RELEASE, build_release, copy_as_next_release

pytestmark = [pytest.mark.slow(rare="an upgrade that is refused"), pytest.mark.covers("packaging/")]

SCRIPT = """\
cd /packages
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/test
ln -s /bin/true /usr/local/bin/py3compile
mkdir -p cockpit/DEBIAN /var/lib/pacemaker/cib
printf 'Package: cockpit-system\\nVersion: 1\\nArchitecture: all\\n' >cockpit/DEBIAN/control
printf 'Maintainer: nobody\\nDescription: stands for Cockpit\\n' >>cockpit/DEBIAN/control
dpkg-deb --build cockpit
dpkg --install cockpit.deb earlier/*

list_installed() {
    dpkg-query --show --showformat='${Package} ${Version} ${Status}\\n' '*kvmha*'
    dpkg-divert --list '*kvmha*'
    find /usr /etc /var/lib -path '*kvmha*' -type f ! -name '*.pyc' -exec md5sum {} + | sort
}
list_installed >before
echo '<primitive id="role" class="ocf" provider="kvmha" type="DRBDPrimary"/>' >/var/lib/pacemaker/cib/cib.xml
for install in 'dpkg --install' 'dpkg --auto-deconfigure --install' 'apt-get --yes --no-install-recommends install'; do
    if $install ./next/* >said 2>&1; then exit 1; fi
    cat said
    grep -q 'role: .* run kvmha drbd convert' said
    list_installed | diff before -
    test -z "$(dpkg --audit)"
done

echo '<cib/>' >/var/lib/pacemaker/cib/cib.xml
apt-get --yes --no-install-recommends install ./next/*
test "$(list_installed | grep -c ' 99 install ok installed')" = 4
"""


def test_no_package_is_changed_until_the_cluster_is_converted(checkout, tmp_path, tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    ground = image.ensure_image(Host(), "bookworm", lambda _phase, _text: None)
    layer = tmp_path_factory.mktemp("layer")
    earlier = build_release(checkout, LAST_RELEASE, tmp_path_factory.mktemp("earlier"))
    shutil.copytree(earlier.parent, layer / "packages/earlier")
    (layer / "packages/next").mkdir()
    for package in Path(kvmha_package.find_package(None)).parent.glob("*.deb"):
        copy_as_next_release(package, layer / "packages/next" / package.name)
    print(image_shell.run_script(f"{layer}:{ground.root}", tmp_path, SCRIPT))
