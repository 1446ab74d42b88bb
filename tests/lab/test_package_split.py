"""dpkg and apt take a stopped host from the one package of 0.3.0 to kvmha and kvmha-agents, in a chroot."""

from __future__ import annotations

import os
import shutil

import pytest

from kvmha.host import Host
from kvmha.lab import image, kvmha_package, overlay
from tests.lab import image_shell
from tests.lab.earlier_release import build_release, copy_as_next_release

pytestmark = [pytest.mark.slow(rare="the upgrade from 0.3.0"), pytest.mark.alone, pytest.mark.covers("packaging/")]

EARLIER = "0576c8a4"

BEGIN = """\
cd /packages
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/test
ln -s /bin/true /usr/local/bin/py3compile
agents=/usr/lib/ocf/resource.d/kvmha hook=/etc/libvirt/hooks/qemu.d/kvmha
works() {
    $agents/VirtualDomain meta-data | grep -q '</resource-agent>'
    runuser -u hacluster -- env CRM_alert_kind=attribute /usr/lib/kvmha/pacemaker-alert
}
is_whole() {
    works
    test -z "$(dpkg-divert --list '*kvmha*'; find $agents /usr/lib/kvmha /etc/libvirt -name '*kvmha[-.]*')"
    test -z "$(dpkg --audit; dpkg --verify "$@" | grep -v -e /usr/share/doc/ -e /usr/share/man/)"
}
list_units() { find /etc/systemd /usr/lib/systemd -name 'kvmha*' | sort; }
"""

UPGRADE = """\
touch /etc/kvmha/alert.d/mine
list_units >units
(set +x; while [ ! -e over ]; do works; sleep 1; done) &
{steps}
touch over
wait $!
is_whole kvmha kvmha-agents
kvmha status --help
test -z "$(list_units | comm -13 - units)"
dpkg --purge kvmha
is_whole kvmha-agents
test -x $hook -a -e /etc/kvmha/alert.d/mine
test -z "$(list_units | grep -v service.d/kvmha.conf)"
dpkg --purge kvmha-agents
test -z "$(ls -d $hook $agents /usr/lib/kvmha /var/lib/kvmha/before-upgrade)"
"""

WAYS = {
    "as update run": (
        "echo 'deb [trusted=yes] file:/packages ./' >list",
        "apt-get -o Dir::Etc::sourcelist=/packages/list -o Dir::Etc::sourceparts=- update",
        "apt-get -o Dir::Etc::sourcelist=/packages/list --yes --no-remove --with-new-pkgs upgrade",
    ),
    "kvmha first, and begun twice": (
        "dpkg --unpack kvmha.deb",
        "dpkg --unpack kvmha.deb",
        "dpkg --unpack broken || touch failed",
        "rm failed",
        "dpkg --install agents.deb",
        "dpkg --configure kvmha",
    ),
    "agents first, after a failure": (
        "dpkg --auto-deconfigure --unpack broken || touch failed",
        "rm failed",
        "is_whole kvmha",
        "dpkg --auto-deconfigure --unpack agents.deb",
        "dpkg --unpack kvmha.deb",
        "dpkg --configure --pending",
    ),
    "as built, and to the next release": ("dpkg --install /built/*", "dpkg --install kvmha.deb agents.deb"),
}


@pytest.fixture(scope="module")
def layers(checkout, tmp_path_factory):
    """The layers of a host that has 0.3.0 installed, and the new packages as files."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    host = Host()
    ground = image.ensure_image(host, "bookworm", lambda _phase, _text: None)
    folder = tmp_path_factory.mktemp("host")
    earlier = build_release(checkout, EARLIER, tmp_path_factory.mktemp("earlier"))
    overlay.install_package(host, ground, str(folder), str(earlier))
    packages = folder / "upper/packages"
    packages.mkdir()
    (folder / "upper/built").mkdir()
    for built, name in zip(kvmha_package.with_agents(kvmha_package.find_package(None)), ("agents.deb", "kvmha.deb")):
        shutil.copy(built, folder / "upper/built")
        copy_as_next_release(built, packages / name)
    host.run("sh", "-c", 'cd "$0" && dpkg-scanpackages . >Packages', str(packages), timeout=120)
    (packages / "broken").write_bytes((packages / "agents.deb").read_bytes()[:-200_000])
    return f"{folder}/upper:{ground.root}"


@pytest.mark.parametrize("way", WAYS)
def test_agents_and_handlers_work_at_each_step_of_the_upgrade(layers, tmp_path, way):
    script = BEGIN + UPGRADE.format(steps="\nworks\n".join(WAYS[way]))
    image_shell.run_script(layers, tmp_path, script)
