"""URIs of a live migration, built from checked parts and never pasted."""

from __future__ import annotations

_SAFE = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._"


def host_part_error(text: str) -> str | None:
    """Return why a text cannot stand in a URI as a user or a part of a host name, or None."""
    if any(character not in _SAFE for character in text):
        return "may only hold letters, digits, dots, dashes and underscores"
    return None


def name_on_network(node: str, suffix: str) -> str:
    """Name a node on the migration network: the suffix comes behind the first label."""
    first, dot, rest = node.partition(".")
    return f"{first}{suffix}{dot}{rest}"


def target_uri(hypervisor: str, address: str, transport: str, user: str) -> str:
    """Return the URI under which the source's libvirt reaches the target's: ``qemu+ssh://user@n2/system``."""
    scheme, _, path = hypervisor.partition(":///")
    return f"{scheme}{'+' if transport else ''}{transport}://{user}{'@' if user else ''}{address}/{path}"


def insert_node(uri: str, node: str, suffix: str = "") -> str:
    """Put a node's name where a URI has %n: the one that it has on the migration network, if there is a suffix.

    So does ocf:heartbeat:VirtualDomain. A name that only begins with %n, as in tcp://%n-ib, is complete as it is.
    """
    first, *rest = uri.split(NODE_PLACEHOLDER)
    return first + "".join(f"{node if _continues_name(text) else name_on_network(node, suffix)}{text}" for text in rest)


NODE_PLACEHOLDER = "%n"


def _continues_name(text: str) -> bool:
    return text[:1].isalnum() or text[:1] in ("-", "_")


def migrate_uri(address: str, port: int | None) -> str:
    """Return where the guest's memory goes: an address, a port, both, or wherever libvirt chooses (an empty text)."""
    if not address:
        return ""
    address = f"[{address}]" if ":" in address else address
    return f"tcp://{address}:{port}" if port else f"tcp://{address}"


def host_of(uri: str) -> str:
    """Return the host in a URI of a move, as it is spelled there; empty for one without."""
    from urllib.parse import urlsplit

    try:
        place = urlsplit(uri if "://" in uri else uri.replace(":", "://", 1)).netloc.rpartition("@")[2]
    except ValueError:
        return ""
    return place[1:].partition("]")[0] if place.startswith("[") else place.partition(":")[0]


def with_host(uri: str, address: str) -> str:
    """Return a URI with another host, and the same user and port."""
    import re

    place = f"[{address}]" if ":" in address else address
    return re.sub(r"^([^:]+:(?://)?(?:[^/@]*@)?)(\[[^]]*\]|[^:/?]*)", lambda found: found[1] + place, uri)


def transport_of(uri: str) -> str:
    """Return how a URI of libvirt leads to another machine; where it does not say, that is by TLS."""
    return uri.partition("://")[0].partition("+")[2] or "tls"


def daemon_address(uri: str) -> tuple[str, int] | None:
    """Return the host and port of the libvirt daemon that a URI leads to; None where no connection to one is ours.

    The ports are libvirt's own (https://libvirt.org/uri.html); without a transport it takes TLS.
    """
    from urllib.parse import urlsplit

    ports = {"tcp": 16509, "tls": 16514, "": 16514}
    try:
        parts = urlsplit(uri)
        transport = parts.scheme.partition("+")[2]
        host = parts.hostname
        port = parts.port
    except ValueError:
        return None
    return (host, port or ports[transport]) if host and transport in ports else None


def remote_uri_error(uri: str) -> str | None:
    """Return why a text is not a URI of another machine's libvirt, or None."""
    scheme, separator, rest = uri.partition("://")
    if (
        not _is_single_word(uri)
        or not separator
        or scheme.partition("+")[0] != "qemu"
        or rest.startswith(("/", "?"))
        or not rest
    ):
        return "is not a URI of another node's QEMU driver (such as qemu+ssh://root@%n/system)"
    return None


def stream_uri_error(uri: str) -> str | None:
    """Return why a text is not a URI that libvirt can send a guest's memory to, or None."""
    scheme, separator, rest = uri.partition(":")
    if not _is_single_word(uri) or not separator or scheme not in ("tcp", "rdma") or not rest.strip("/"):
        return "is not a migration URI (such as tcp://%n or rdma://%n)"
    return None


def _is_single_word(text: str) -> bool:
    return text.isascii() and text.isprintable() and " " not in text
