"""Rules about backups."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from kvmha.cluster.check.rule import NODES, WARNING, Rule, find_unknown_nodes, in_area, known_nodes
from kvmha.cluster.facts import Facts
from kvmha.policy.hosts.node_facts import SecretFile
from kvmha.problem import Problem
from kvmha.remedy import advise_step


def _check_password_files(facts: Facts) -> Iterator[Problem]:
    reached = [node for node in facts.nodes if "secret_files" not in node.why_unknown]
    if reached and not any(node.secret_files for node in reached):
        # No backups are set up.
        return
    files = [file for node in facts.nodes for file in node.secret_files or () if file.digest and not file.error]
    digests = Counter((file.path, file.digest) for file in files)
    yield from find_unknown_nodes(facts, "secret_files")
    for node in known_nodes(facts, "secret_files"):
        for file in node.secret_files or ():
            others = [count for (path, digest), count in digests.items() if path == file.path and digest != file.digest]
            if file.path in facts.site_files:
                lacking = "this node cannot read the other site's backups"
                differing = "not every node can read the other site's backups"
            else:
                lacking = "the guests on this node are not backed up"
                differing = "not every node can write or read the backups"
            if file.error:
                yield Problem(
                    subject=node.node,
                    said=f"{file.path}: {file.error}, so {lacking}",
                    by_hand=(f"copy {file.path} from another node, with mode 600   # to {node.node}",),
                )
            elif _is_readable_by_others(file):
                yield Problem(
                    subject=node.node,
                    said=f"{file.path}: readable by other users than root, who can then read every backup",
                    chain=f"mode {file.mode:03o}, owner {file.owner}; expected 600 and 0",
                    by_hand=(
                        advise_step(("chown", "root:", file.path), node=node.node),
                        advise_step(("chmod", "600", file.path), node=node.node),
                    ),
                )
            elif file.digest and max(others, default=0) >= digests[file.path, file.digest]:
                yield Problem(
                    subject=node.node,
                    said=f"{file.path}: not the same on all nodes, so {differing}",
                    by_hand=(f"compare {file.path} on all nodes; keep the file that opens the repository",),
                )


def _check_programs(facts: Facts) -> Iterator[Problem]:
    if facts.nodes and not any(node.secret_files or node.backups_lack for node in facts.nodes):
        return
    yield from find_unknown_nodes(facts, "backups_lack")
    for node in known_nodes(facts, "backups_lack"):
        if node.backups_lack:
            yield Problem(
                subject=node.node,
                said=f"lacks {', '.join(node.backups_lack)}, so the guests on this node are not backed up",
                by_hand=(f"install the missing programs   # on {node.node}",),
            )


def _is_readable_by_others(file: SecretFile) -> bool:
    return bool(file.mode & 0o077 or file.owner)


RULES = in_area(
    "backup",
    Rule(
        id="backup-password",
        severity=WARNING,
        needs=(NODES,),
        find=_check_password_files,
        looks_at="The files with the password and the variables for restic, also those of `site`, on each node.",
        why="A guest is backed up by the node on which it runs, and any node may have to restore it.",
    ),
    Rule(
        id="backup-programs",
        severity=WARNING,
        needs=(NODES,),
        find=_check_programs,
        reads=("backups_lack",),
        looks_at="restic, qemu-nbd, pyfuse3 and libnbd, on each node of a cluster with backups.",
        why="Without one of them the node's first backup fails, which may be after a failover.",
    ),
)
