"""libguestfs on a node of the lab, which has none: this machine's library, and an appliance that is built here."""

from __future__ import annotations

import contextlib

PATH = "/usr/lib/x86_64-linux-gnu/guestfs"

# guestfs-internals(1), "fixed appliance". It prints what it has added to the node.
LEND = f"""\
set -e
supermin --build --copy-kernel -f ext2 --host-cpu x86_64 {PATH}/supermin.d -o "$1/appliance" >&2
touch "$1/appliance/README.fixed"
cp -a --sparse=always "$1/appliance" "$0{PATH}"
echo {PATH}
cd /usr/lib/python3/dist-packages
for file in "$PWD/guestfs.py" "$PWD"/libguestfsmod.*.so $(ldd libguestfsmod.*.so | grep -o '=> /[^ ]*' | cut -c4-); do
    [ -e "$0$file" ] || {{ cp -L "$file" "$0$file"; echo "$file"; }}
done
"""


@contextlib.contextmanager
def libguestfs_on(lab, node, folder):
    """Lend it to a node of this machine's release, with ``folder`` for the build."""
    added = lab.host.run("sh", "-c", LEND, f"/proc/{lab.leader(node)}/root", str(folder), timeout=600).out.split()
    try:
        yield
    finally:
        lab.run(node, "rm", "-r", *added, timeout=60)
