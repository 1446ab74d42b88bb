"""Change the XML of a configuration, and leave all else in it as it is."""

from __future__ import annotations

from kvmha.host.dates import format_utc

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

AGENT_ATTRIBUTES = ("class", "provider", "type")


def find_configuration(root: Element) -> Element:
    """Return the <configuration> of a CIB."""
    configuration = root.find("configuration")
    assert configuration is not None, "parse_tree takes no CIB without one"
    return configuration


def find_parent(element: Element) -> Element:
    """Return the parent of an element below the root."""
    parent = element.getparent()
    assert parent is not None, "only the root has none"
    return parent


def read_attributes(element: Element) -> dict[str, str]:
    """Return the attributes of an element by name."""
    return {str(name): str(value) for name, value in element.items()}


def find_element(root: Element, name: str) -> Element | None:
    """Return the element of the configuration with this id, or None."""
    configuration = find_configuration(root)
    return next((element for element in configuration.iter("*") if element.get("id") == name), None)


def require_element(root: Element, name: str) -> Element:
    """Return the element of the configuration with this id. Raises KeyError."""
    element = find_element(root, name)
    if element is None:
        raise KeyError(name)
    return element


def find_or_add_section(root: Element, tag: str) -> Element:
    """Return a section of the configuration, made if it is not there, in the place that the schema wants."""
    configuration = find_configuration(root)
    section_element = configuration.find(tag)
    if section_element is not None:
        return section_element
    section_element = root.makeelement(tag, {})
    before = SECTION_ORDER[: SECTION_ORDER.index(tag)]
    places = [number for number, section in enumerate(configuration) if section.tag in before]
    configuration.insert(places[-1] + 1 if places else 0, section_element)
    return section_element


SECTION_ORDER = (
    "crm_config",
    "rsc_defaults",
    "op_defaults",
    "nodes",
    "resources",
    "domains",
    "constraints",
    "acls",
    "fencing-topology",
    "alerts",
    "tags",
)
"""Where new sections go. The schema interleaves them (pacemaker-3.9.rng), and this is the order that is usual."""


def unused_id(root: Element, wanted: str) -> str:
    """Return an id that no element of the configuration has: the wanted one, or that with a number behind it.

    The status section, which the cluster writes, has ids of its own; there a resource is remembered that has gone.
    """
    return choose_id(wanted, {element.get("id", "") for element in find_configuration(root).iter("*")})


def choose_id(wanted: str, taken: set[str]) -> str:
    """Return the wanted id, or that with the first number behind it that is not taken."""
    name = wanted
    number = 1
    while name in taken:
        name = f"{wanted}-{number}"
        number = number + 1
    return name


def set_agent(primitive: Element, agent: str) -> None:
    """Give a primitive another agent, written ``ocf:kvmha:VirtualDomain``."""
    parts = agent.split(":")
    fixed = (parts[0], parts[1] if len(parts) > 2 else None, parts[-1])
    for attribute, value in zip(AGENT_ATTRIBUTES, fixed):
        set_attribute(primitive, attribute, value)


def set_attribute(target: Element, name: str, value: str | None) -> None:
    """Set an attribute of an element, or remove it where the value is None."""
    if value is None:
        target.attrib.pop(name, "")
    else:
        target.set(name, value)


def set_value(root: Element, owner: Element, tag: str, name: str, value: str | None, *, block: str = "") -> None:
    """Set a name in a block of an element, such as its meta_attributes, or remove it where the value is None.

    The pair is changed where it stands; a new one goes into the first block without a rule, made if there is none
    under the id ``block``. A block that becomes empty goes as well, unless it has a rule.
    """
    blocks = [old_block for old_block in owner.iterchildren(tag) if old_block.find("rule") is None]
    pairs = [pair for old_block in blocks for pair in old_block.iterchildren("nvpair") if pair.get("name") == name]
    if value is None:
        for pair in pairs:
            parent = find_parent(pair)
            parent.remove(pair)
            if len(parent) == 0:
                owner.remove(parent)
        return
    if pairs:
        for pair in pairs:
            pair.set("value", value)
        return
    if not blocks:
        new_block = root.makeelement(tag, {"id": unused_id(root, block or f"{owner.get('id')}-{tag}")})
        owner.insert(_block_position(owner, tag), new_block)
        blocks = [new_block]
    pair = root.makeelement("nvpair", {"id": unused_id(root, f"{blocks[0].get('id')}-{name}")})
    pair.set("name", name)
    pair.set("value", value)
    blocks[0].append(pair)


def add_block(root: Element, owner: Element, tag: str, name: str, score: str, values: dict[str, str]) -> None:
    """Add a block of names and values of its own, by which one can take them all away again."""
    new_block = root.makeelement(tag, {"id": name, "score": score})
    for key, value in values.items():
        pair = root.makeelement("nvpair", {"id": f"{name}-{key}", "name": key, "value": value})
        new_block.append(pair)
    owner.insert(_block_position(owner, tag), new_block)


def add_end_date(rule: Element, until: int) -> None:
    """Have a rule count until a moment, in seconds since 1970."""
    attributes = {"id": f"{find_parent(rule).get('id')}-end", "operation": "lt"}
    rule.append(rule.makeelement("date_expression", {**attributes, "end": format_utc(until, "%Y-%m-%d %H:%M:%SZ")}))


def remove(target: Element) -> None:
    """Take an element out of the document."""
    find_parent(target).remove(target)


def replace_or_append(root: Element, parent: Element, new: Element) -> None:
    """Put an element in the place of the one with its id below this parent, else behind all others there."""
    old = find_element(root, new.get("id", ""))
    if old is not None and old.getparent() is parent:
        parent.replace(old, new)
        return
    if old is not None:
        remove(old)
    parent.append(new)


def _block_position(owner: Element, tag: str) -> int:
    """Return where a block goes: behind those of its kind, else before all that is not a block."""
    places = [number for number, child in enumerate(owner) if child.tag == tag]
    if places:
        return places[-1] + 1
    others = [number for number, child in enumerate(owner) if not str(child.tag).endswith("_attributes")]
    # A group's or clone's own blocks stand before its members only by habit: the schema takes any order.
    return others[0] if others else len(owner)


def add_operation(root: Element, primitive: Element, name: str, attributes: dict[str, str]) -> None:
    """Add an operation; attributes that the schema has no place for, such as OCF_CHECK_LEVEL, become its parameters."""
    operations = primitive.find("operations")
    if operations is None:
        operations = root.makeelement("operations", {})
        primitive.append(operations)
    inner = {key: value for key, value in attributes.items() if key not in OPERATION_ATTRIBUTES}
    op = root.makeelement("op", {"id": name})
    for key, value in attributes.items():
        if key in OPERATION_ATTRIBUTES:
            op.set(key, value)
    operations.append(op)
    for key, value in inner.items():
        set_value(root, op, "instance_attributes", key, value, block=f"{name}-instance_attributes")


OPERATION_ATTRIBUTES = (
    "name",
    "interval",
    "timeout",
    "role",
    "on-fail",
    "enabled",
    "start-delay",
    "interval-origin",
    "record-pending",
    "description",
)
"""What an operation says by itself (resources-3.9.rng)."""
