"""The definition of a guest under another name.

libvirt names the file of the UEFI variables after the guest. Under the old name a new guest would share it, and under
the new one a node may have that of an earlier guest. So it gets a path of its own, which the agent fills from the
copies that all nodes keep by UUID.
"""

from __future__ import annotations

from kvmha.firmware.paths import NVRAM, NVRAM_FOLDER, find_local_paths, parse_paths
from kvmha.host import Host
from kvmha.tools.domain import parse_identity
from kvmha.tools.domain.editor import (
    DomainEditor,
    append,
    make,
)


def rename(host: Host, xml: str, name: str) -> str:
    """Return a definition with another name."""
    identity = parse_identity(xml.encode())
    path = parse_paths(xml).get(NVRAM, "")
    if path.startswith(f"{NVRAM_FOLDER}/{identity.name}_VARS.") and NVRAM in find_local_paths(host, xml):
        path = f"{NVRAM_FOLDER}/{identity.uuid}_VARS.{path.rpartition('.')[2]}"
    return _with_name(xml, name, path)


def follow_rename(xml: str, current: str) -> str:
    """Return an earlier definition of a guest with what renaming has changed in the current one since."""
    then, now = (parse_identity(text.encode()) for text in (xml, current))
    path = parse_paths(current).get(NVRAM, "")
    if then.uuid != now.uuid or (then.name == now.name and not path.startswith(f"{NVRAM_FOLDER}/{now.uuid}_VARS.")):
        return xml
    return _with_name(xml, now.name, path)


def _with_name(xml: str, name: str, nvram: str) -> str:
    """Return a definition with this name; its UEFI variables, if it has any, are in that file."""
    editor = DomainEditor(xml)
    editor.set_value("name", name)
    if not nvram or parse_paths(editor.xml).get(NVRAM, nvram) == nvram:
        return editor.xml
    if editor.find("os/nvram/source"):
        editor.find("os/nvram/source")[0].set("file", nvram)
    elif editor.find("os/nvram"):
        editor.set_value("os/nvram", nvram)
    else:
        append(editor.find("os")[0], make("nvram", nvram))
    return editor.xml
