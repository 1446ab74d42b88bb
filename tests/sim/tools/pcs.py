"""pcs, for an operator who types the remedies. It is on no PATH, so kvmha itself works as on a node without pcs.

What needs pcsd is not played: corosync.conf, the quorum device, sbd, and the services of other nodes.
"""

from __future__ import annotations

from kvmha.host import CommandError
from kvmha.tools.pacemaker import cib
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools import pcs_edits

PATH = "/opt/pcs/pcs"

CALLS = {
    ("resource", "clear"): ("crm_resource", "--clear", "--resource"),
    ("stonith", "fence"): ("stonith_admin", "--reboot"),
}
"""The commands that only call a program of Pacemaker."""

FENCING_OPTIONS = ("--timeout", "120")


def is_played(words):
    """Tell that of the words after ``pcs``."""
    return tuple(words[:2]) in CALLS or pcs_edits.find_edit(words) is not None


@program(PATH)
def pcs(process):
    words = process.argv[1:]
    host = process.node.host
    if not is_played(words):
        raise NotPlayed(process.argv)
    try:
        if edit := pcs_edits.find_edit(words):
            cib.apply_edit(host, edit)
        else:
            host.run(*CALLS[words[:2]], *words[2:], *(FENCING_OPTIONS if "fence" in words[:2] else ()), timeout=300)
    except (pcs_edits.PcsError, CommandError) as error:
        raise Exit(1, str(error)) from None
