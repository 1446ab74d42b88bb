"""The memory and the processors of a definition, counted as libvirt counts them."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.tools.domain import DomainXmlError, find_attribute, parse_tree

TYPE_CHECKING = False
if TYPE_CHECKING:
    from xml.etree.ElementTree import Element


class GuestMemory(Record):
    """What a guest takes of the node that it is started on."""

    ordinary_kib: int = 0
    """What QEMU takes of ordinary memory, its own share not counted; 0 where the definition does not tell."""
    huge_pages: dict[int, int] = {}  # noqa: RUF012 (never changed: records are frozen)
    """KiB by size of the pages in KiB, 0 for the node's own default size."""
    numa_nodes: tuple[int, ...] = ()
    """The NUMA nodes of the host that all its memory must come from; none for a free choice."""
    most_kib: int = 0
    """All that QEMU has for it, with what a balloon keeps from it."""

    @property
    def mib(self) -> int:
        """What it takes of both kinds of memory, rounded up."""
        return -(-(self.ordinary_kib + sum(self.huge_pages.values())) // 1024)


def parse_memory(xml: str) -> GuestMemory:
    """Return the memory of a definition. Raises DomainXmlError."""
    domain = parse_tree(xml)
    # With NUMA cells libvirt does not look at <memory> (virDomainDefPostParseMemory).
    cells_kib = sum(size_kib(cell, "memory") for cell in domain.findall("cpu/numa/cell"))
    modules_kib = sum(size_kib(size) for size in domain.findall("devices/memory/target/size"))
    most_kib = cells_kib + modules_kib if cells_kib else size_kib(domain.find("memory"))
    huge_pages = _huge_pages(domain, most_kib)
    bound = domain.find("numatune/memory[@mode='strict']")
    return GuestMemory(
        ordinary_kib=max(_initial_memory(domain, most_kib) - sum(huge_pages.values()), 0),
        huge_pages=huge_pages,
        numa_nodes=_parse_number_set(bound.get("nodeset", "")) if bound is not None and bound.get("nodeset") else (),
        most_kib=most_kib,
    )


def parse_vcpus(xml: str) -> int | None:
    """Return the number of virtual CPUs that are plugged in; None if the definition names none.

    Raises DomainXmlError.
    """
    domain = parse_tree(xml)
    text = (find_attribute(domain, "vcpu", "current") or domain.findtext("vcpu") or "").strip()
    return int(text) if text.isascii() and text.isdecimal() and len(text) < 6 else None


def _initial_memory(domain: Element, whole: int) -> int:
    """Return the memory that the guest may take: less than all where a balloon keeps the rest from it."""
    current = size_kib(domain.find("currentMemory"))
    # What is locked, taken in advance, or given to a device by DMA is there from the first moment.
    is_pinned = any(
        domain.find(path) is not None
        for path in (
            "memoryBacking/hugepages",
            "memoryBacking/locked",
            "memoryBacking/allocation[@mode='immediate']",
            "devices/hostdev[@type='pci']",
            "devices/memballoon[@model='none']",
        )
    )
    return current if 0 < current < whole and not is_pinned else whole


def _huge_pages(domain: Element, whole: int) -> dict[int, int]:
    """Return the KiB of guest memory in huge pages, by their size; cells of the guest's NUMA may differ."""
    wanted = domain.find("memoryBacking/hugepages")
    if wanted is None:
        return {}
    by_cell: dict[int, int] = {}
    others = 0 if wanted.find("page") is None else None
    for page in wanted.findall("page"):
        size = size_kib(page, "size")
        cells = page.get("nodeset")
        if cells is None:
            others = size
        else:
            by_cell.update(dict.fromkeys(_parse_number_set(cells), size))
    kib_by_size: dict[int, int] = {}
    cells_of_guest = enumerate(domain.findall("cpu/numa/cell"))
    sizes = [(_integer_attribute(cell, "id", position), size_kib(cell, "memory")) for position, cell in cells_of_guest]
    sizes = sizes or [(0, whole)]
    for number, memory in sizes:
        size_or_none = by_cell.get(number, others)
        if size_or_none is not None:
            kib_by_size[size_or_none] = kib_by_size.get(size_or_none, 0) + memory
    return kib_by_size


# The units of libvirt's scaled integers, in bytes; k and K alone are KiB, and so is none (virScaleInteger).
_UNITS = {
    "": 1 << 10, "b": 1, "byte": 1, "bytes": 1, "kb": 1000, "k": 1 << 10, "kib": 1 << 10,
    "mb": 10**6, "m": 1 << 20, "mib": 1 << 20, "gb": 10**9, "g": 1 << 30, "gib": 1 << 30,
    "tb": 10**12, "t": 1 << 40, "tib": 1 << 40, "pb": 10**15, "p": 1 << 50, "pib": 1 << 50,
    "eb": 10**18, "e": 1 << 60, "eib": 1 << 60,
}  # fmt: skip


def size_kib(element: Element | None, attribute: str = "") -> int:
    """Return a size in KiB: an element's text, or one of its attributes; 0 where there is none."""
    if element is None:
        return 0
    text = ((element.get(attribute, "") if attribute else element.text) or "").strip()
    unit = element.get("unit", "KiB")
    if not text:
        return 0
    if not (text.isascii() and text.isdigit()) or unit.lower() not in _UNITS:
        raise DomainXmlError(f"not a size: {text} {unit}")
    return -(-int(text) * _UNITS[unit.lower()] // 1024)


def _integer_attribute(element: Element, attribute: str, otherwise: int) -> int:
    text = element.get(attribute, "")
    return int(text) if text.isascii() and text.isdigit() else otherwise


def _parse_number_set(text: str) -> tuple[int, ...]:
    """Read a set of numbers such as ``0-3,^2,5``. Raises DomainXmlError."""
    selected: set[int] = set()
    for part in text.replace(" ", "").split(","):
        first, dash, last = part.lstrip("^").partition("-")
        bounds = (first, last) if dash else (first,)
        if not all(number.isdecimal() and len(number) <= 4 for number in bounds):
            raise DomainXmlError(f"not a set of NUMA nodes: {text}")
        numbers = range(int(first), int(last or first) + 1)
        selected = selected - set(numbers) if part.startswith("^") else selected | set(numbers)
    return tuple(sorted(selected))
