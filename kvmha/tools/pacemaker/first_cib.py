"""The configuration with which a new cluster starts: a placeholder for its fence devices, which runs nowhere.

A decision without any fence device has a configuration error. The scheduler of Pacemaker 3.0.0 never forgets one
(pcmk__config_has_error): until its restart it logs each decision as an error, and stores it in the series pe-error.
The real devices come later, as they would fence a node that is slow to join.
"""

from __future__ import annotations

from kvmha.host import Host
from kvmha.tools.pacemaker import CIB_FILE, CIB_FOLDER, cib
from kvmha.tools.pacemaker.cib.configuration_items import TRIAL

ID = "kvmha-no-fencing-yet"

RESOURCES = (
    f'<resources><primitive id="{ID}" class="stonith" type="fence_none"><meta_attributes id="{ID}-meta">'
    f'<nvpair id="{ID}-role" name="target-role" value="Stopped"/><nvpair id="{ID}-mark" name="{TRIAL}" value="true"/>'
    "</meta_attributes></primitive></resources>"
)
"""kvmha cluster apply removes it with its trials of fence devices."""

CONSTRAINTS = (
    f'<constraints><rsc_location id="{ID}-nowhere" rsc="{ID}" resource-discovery="never">'
    f'<rule id="{ID}-rule" score="-INFINITY"><expression id="{ID}-any" attribute="#uname" operation="defined"/></rule>'
    "</rsc_location></constraints>"
)

EMPTY_ARGV = ("cibadmin", "--empty")
"""Its epoch is 1: newer than that of a node without a configuration, and older than that of any cluster."""


def fill(empty: str) -> str:
    """Return the configuration, from the output of EMPTY_ARGV."""
    root = cib.parse_tree(empty)
    for section in cib.parse_tree(f"<cib><configuration>{RESOURCES}{CONSTRAINTS}</configuration></cib>")[0]:
        root.findall(f"configuration/{section.tag}")[0].extend(list(section))
    return cib.format_tree(root)


def write(host: Host) -> None:
    """Store it on this node, unless Pacemaker has stored anything here. Raises CommandError, OSError."""
    if not host.exists(CIB_FOLDER) or host.list_names(CIB_FOLDER):
        return
    owner = host.find_user("hacluster", "haclient")
    if owner is None:
        return
    # Pacemaker does not start with a file that it cannot write.
    draft = f"{CIB_FOLDER}.first"
    host.write(draft, fill(host.run(*EMPTY_ARGV, timeout=60.0).out), mode=0o600)
    host.set_owner(draft, *owner)
    host.rename(draft, CIB_FILE)
