"""Render an agent's OCF 1.1 metadata from its table.

One document must please four readers that disagree: Pacemaker's and pcs's RNG for OCF 1.1, the DTD of ocf-tester,
which is older than ``unique-group``, ``reloadable`` and ``reload-agent``, and crmsh. The internal subset below adds
those to the DTD. Pacemaker does not get it: 3.0.0 logs a "fatal assertion" for each attribute that it declares.
"""

from __future__ import annotations

from kvmha import __version__
from kvmha.ocf.spec import Action, Param
from kvmha.ocf.tracing import TRACE_PARAMS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.ocf.agent import Agent

_DOCTYPE = """\
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd" [
  <!ATTLIST parameter unique-group CDATA #IMPLIED reloadable (0|1) #IMPLIED>
  <!ATTLIST action name CDATA #REQUIRED>
]>"""


def render_metadata(agent: type[Agent], *, has_doctype: bool = True) -> str:
    """Return an agent's metadata document."""
    lines = [
        '<?xml version="1.0"?>',
        *([_DOCTYPE] if has_doctype else []),
        f"<resource-agent name={_quote(agent.name)} version={_quote(__version__)}>",
        "  <version>1.1</version>",
        f'  <longdesc lang="en">{_join_paragraphs(agent.longdesc)}</longdesc>',
        f'  <shortdesc lang="en">{_escape(agent.shortdesc)}</shortdesc>',
        "  <parameters>",
        *(line for param in (*agent.params, *TRACE_PARAMS) for line in _render_param(param)),
        "  </parameters>",
        "  <actions>",
        *(_render_action(action) for action in agent.actions),
        "  </actions>",
        "</resource-agent>",
    ]
    return "\n".join(lines) + "\n"


def _render_param(param: Param) -> list[str]:
    attributes = {"name": param.name, "required": str(int(param.required)), "reloadable": str(int(param.reloadable))}
    if param.unique_group:
        attributes["unique-group"] = param.unique_group
    content = {"type": param.kind}
    if param.default:
        content["default"] = param.default
    return [
        f"    <parameter{_render_attributes(attributes)}>",
        f'      <longdesc lang="en">{_join_paragraphs(param.longdesc)}</longdesc>',
        f'      <shortdesc lang="en">{_escape(param.shortdesc)}</shortdesc>',
        f"      <content{_render_attributes(content)}/>",
        "    </parameter>",
    ]


def _render_action(action: Action) -> str:
    attributes = {"name": action.name, "timeout": f"{action.timeout}s"}
    if action.interval is not None:
        attributes["interval"] = f"{action.interval}s"
    if action.depth is not None:
        attributes["depth"] = str(action.depth)
    if action.role:
        attributes["role"] = action.role
    return f"    <action{_render_attributes(attributes)}/>"


def _render_attributes(values: dict[str, str]) -> str:
    return "".join(f" {name}={_quote(value)}" for name, value in values.items())


def _join_paragraphs(text: str) -> str:
    """Join wrapped source lines into paragraphs."""
    paragraphs = [" ".join(paragraph.split()) for paragraph in text.strip().split("\n\n")]
    return _escape("\n\n".join(paragraphs))


# xml.sax.saxutils has both of these, and loads half of urllib with them.


def _escape(text: str) -> str:
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def _quote(text: str) -> str:
    return '"' + _escape(text).replace('"', "&quot;") + '"'
