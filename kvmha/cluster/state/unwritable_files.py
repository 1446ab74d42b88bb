"""Whether a node can still write down what it does: space in /var and /run, and Pacemaker's saved configuration.

Each node publishes its faults in a private attribute, which needs no file.
"""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.remedy import about, advise
from kvmha.store.attributes import UNWRITABLE
from kvmha.tools.linux import unwritable_folders
from kvmha.tools.pacemaker import CIB_FILE, node_attributes

OUTDATED = "outdated"

SAVE_S = 5.0
"""For Pacemaker to save a change."""

TIMEOUT_S = 10.0


def publish(host: Host) -> None:
    """Tell the cluster of this node's faults, or that they are over. Raises CommandError."""
    words = unwritable_folders.list_faults(host)
    if _is_saved_cib_outdated(host):
        words.append(f"{OUTDATED}:{CIB_FILE}")
    node_attributes.write(host, UNWRITABLE, " ".join(words), timeout=TIMEOUT_S)


def query(host: Host) -> list[tuple[str, str, str]]:
    """Return node, fault and path of all that is published."""
    texts = node_attributes.try_of_all_nodes(host, UNWRITABLE, timeout=TIMEOUT_S)
    return [(node, *word.partition(":")[::2]) for node in texts for word in texts[node].split()]


def refuse_unsaved(live: LiveCluster) -> None:
    """Raise UserError if this node is alone, and does not save the configuration: a power cut would undo a change."""
    if len(live.list_online()) != 1:
        return
    paths = [word.partition(":")[2] for word in unwritable_folders.list_faults(live.host)]
    if any(CIB_FILE.startswith(f"{path}/") for path in paths) or _is_saved_cib_outdated(live.host):
        problem = "cannot save the cluster's configuration, and no other node is online: a new disk might be forgotten"
        raise UserError(about(live.here, problem), "see " + advise("kvmha status"))


def _is_saved_cib_outdated(host: Host) -> bool:
    """Tell whether Pacemaker has stopped saving, as it does after one failure (cib_diskwrite_complete)."""
    live = LiveCluster(host, timeout=TIMEOUT_S).text
    for _ in host.poll(SAVE_S, 0.5):
        try:
            if not _is_older(ElementTree.fromstring(host.read(CIB_FILE)), ElementTree.fromstring(live)):
                return False
        except (OSError, ElementTree.ParseError):
            return False
    return True


def _is_older(saved: ElementTree.Element, live: ElementTree.Element) -> bool:
    # A version that has risen alone is saved with the next change.
    return _read_version(saved) < _read_version(live) and _list_settings(saved) != _list_settings(live)


def _read_version(root: ElementTree.Element) -> list[int]:
    return [int(root.get(name, "0")) for name in ("admin_epoch", "epoch")]


def _list_settings(root: ElementTree.Element) -> list[tuple[str, dict[str, str]]]:
    return [(element.tag, element.attrib) for element in root.iterfind("configuration//*")]
