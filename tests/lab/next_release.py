"""The packages that make a node of Debian 12 one of Debian 13: kept beside the images, and served in the lab."""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

from kvmha.lab import image
from kvmha.lab.plan import cache_folder
from tests.lab import package_archive

OLD = "bookworm"
NEW = "trixie"

# From where the new image has its packages. A node's apt leaves out the recommended ones, which are not offered.
FETCH = f"""\
set -e
cd "$0"
mkdir -p archives/partial lists/partial none {OLD} {NEW}
apt() {{
    apt-get --quiet --yes -o Dir::State="$PWD" -o Dir::State::status="$old/var/lib/dpkg/status" -o Dir::Cache="$PWD" \\
        -o Dir::State::extended_states="$old/var/lib/apt/extended_states" \\
        -o Dir::Etc::sourcelist="$new/etc/apt/sources.list" -o Dir::Etc::sourceparts="$PWD/none" \\
        -o Dir::Etc::trustedparts="$new/etc/apt/trusted.gpg.d" -o Debug::NoLocking=true -o APT::Sandbox::User=root "$@"
}}
old=$1 new=$2
apt --error-on=any update
apt --download-only --no-install-recommends dist-upgrade
for name in archives/*%*; do [ ! -e "$name" ] || mv "$name" "$(echo "$name" | tr % _)"; done
dpkg-scanpackages archives >{NEW}/Packages
: >{OLD}/Packages
rm -rf lists ./*.bin
"""

WITHOUT_CLOUDS = {
    "/etc/dpkg/dpkg.cfg.d/clouds": "path-exclude=/usr/lib/python3/dist-packages/azure/*\n",
    "/etc/apt/apt.conf.d/99clouds": 'DPkg::Path "/opt/clouds:/usr/sbin:/usr/bin:/sbin:/bin";\n',
    "/opt/clouds/py3compile": '#!/bin/sh\ncase $2 in python3-azure*) ;; *) exec /usr/bin/py3compile "$@" ;; esac\n',
}
"""Files that keep dpkg from unpacking and compiling the library of Azure's fence agent, which takes minutes."""


def ensure_archive(host):
    """Return the folder of an archive with the suites of both releases, of which the old one is empty."""
    old, new = (image.ensure_image(host, suite, lambda _phase, _text: None) for suite in (OLD, NEW))
    cache = Path(cache_folder())
    folder = cache / f"upgrade-{Path(old.folder).name}-{Path(new.folder).name}"
    if not folder.exists():
        for other in cache.glob("upgrade-*"):
            shutil.rmtree(other)
        draft = cache / "upgrade-draft"
        draft.mkdir()
        host.run("sh", "-c", FETCH, str(draft), old.root, new.root, timeout=1800, env=image.proxies())
        draft.rename(folder)
    return folder


@contextlib.contextmanager
def offered(lab):
    """Have the nodes get their packages from that archive, as of the old release; apt asks no question."""
    with package_archive.served(lab, ensure_archive(lab.host), f"{OLD}/"):
        for node in lab.plan.nodes:
            lab.run(node.name, "sh", "-c", package_archive.ASK_NOTHING, timeout=60)
            for path, text in WITHOUT_CLOUDS.items():
                lab.write_file(node.name, path, text, mode=0o755)
        yield
