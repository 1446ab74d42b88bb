"""Query one of kvmha's blocks of properties without a library, for the agents."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.store.blocks import Block

NO_SUCH_OBJECT = 105
"""The exit code of cibadmin for an XPath that nothing matches (CRM_EX_NOSUCH in Pacemaker's results.h)."""


def query_block(host: Host, row: Block, *, timeout: float) -> dict[str, str]:
    """Return its names and values in this node's copy of the configuration. Raises CommandError, ValueError."""
    from xml.parsers import expat

    path = f"//cluster_property_set[@id='{row.place}']"
    done = host.run("cibadmin", "--query", "--xpath", path, timeout=timeout, ok=(0, NO_SUCH_OBJECT))
    values: dict[str, str] = {}

    def start(tag: str, attributes: dict[str, str]) -> None:
        if tag == "nvpair":
            values[attributes.get("name", "")] = attributes.get("value", "")

    parser = expat.ParserCreate()
    parser.StartElementHandler = start
    try:
        parser.Parse("<none/>" if done.rc else done.out, True)
    except expat.ExpatError as error:
        raise ValueError(f"cibadmin printed no XML: {error}") from None
    return values
