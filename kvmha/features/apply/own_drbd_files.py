"""DRBD's files that an administrator has written. Those of cluster.yaml would take their place on running resources."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.description import node_files
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.features.apply.root_shell import RootShell
from kvmha.remedy import about

LIST_UNMARKED = """\
for file in /etc/drbd.d/global_common.conf /etc/drbd.d/*.res; do
    [ ! -e "$file" ] || grep -q '^# kvmha wrote this file' "$file" || echo "$file"
done
"""


def find_objections(shell: RootShell, description: ClusterDescription) -> Iterator[str]:
    """Yield a line for each host on which such files would be replaced. Raises ApplyError."""
    wanted = {file.path for file in node_files.list_drbd_files(description)}
    answers = shell.on_each(shell.names, lambda node: shell.run(node, LIST_UNMARKED)) if wanted else {}
    for node, answer in answers.items():
        paths = answer.splitlines()
        replaced = [path for path in paths if path in wanted]
        # Without a resource of the administrator's, the common file is that of the package, and holds for nothing.
        if replaced and any(path.endswith(".res") for path in paths):
            yield about(node, f"kvmha has not written {', '.join(replaced)}; its settings of DRBD would replace yours")
