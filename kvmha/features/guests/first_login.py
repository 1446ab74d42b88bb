"""The login and the addresses of a guest: read from its fields, and written as cloud-init reads them.

Invariant: the password leaves this process only as a hash, in the seed.
"""

from __future__ import annotations

import base64
import contextlib
import ipaddress
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import yaml

from kvmha.actions.command_frame.secret_input import read_secret
from kvmha.actions.guest_config.machine_fields import EXPECTED, not_valid
from kvmha.errors import UserError, cannot_read
from kvmha.features.guests import first_boot
from kvmha.host import Host
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools import openssl

NETWORK_FIELDS = ("address", "gateway", "dns")

USER = re.compile(r"[a-z_][a-z0-9_.-]{0,31}")

KEY = re.compile(r"(?:^|\s)((?:ssh|ecdsa|sk)-\S+)\s+([A-Za-z0-9+/]+=*)(?:\s|$)")
"""Type and content of a line of authorized_keys, where options may stand before them (sshd(8))."""

PUTTY_KEY = re.compile(
    r"^---- BEGIN SSH2 PUBLIC KEY ----$(.*?)^---- END SSH2 PUBLIC KEY ----$", re.MULTILINE | re.DOTALL
)

PRIVATE_KEY = re.compile(r"PRIVATE KEY|PuTTY-User-Key-File")

PASSWORD_HASH = re.compile(r"\$(1|2[aby]|5|6|y)(\$[./0-9A-Za-z=]+){1,2}\$[./0-9A-Za-z]{22,}")
"""The kinds of crypt(5) that cloud-init takes for a hash."""

RESOLVERS = ("/etc/resolv.conf", "/run/systemd/resolve/resolv.conf")


class FirstLogin(Record):
    """What cloud-init is to set up; what is empty stays as the image has it."""

    user: str = ""
    keys: tuple[str, ...] = ()
    has_password: bool = False
    addresses: tuple[str, ...] = ()
    gateways: tuple[str, ...] = ()
    name_servers: tuple[str, ...] = ()


def read(host: Host, name: str, values: Mapping[str, str]) -> FirstLogin:
    """Return the login that the fields among these values describe. Raises UserError."""
    if not USER.fullmatch(values.get("user", "root")):
        raise not_valid(name, "user", values["user"])
    for field in NETWORK_FIELDS:
        if field in values and "network-config" in values:
            problem = "cannot be used with network-config, which has the addresses (leave one out)"
            raise UserError(about(name, f"{field}: {problem}"))
    addresses = _parse_list(name, "address", values, _parse_address) if values.get("address") != "dhcp" else []
    gateways, servers = (_parse_list(name, field, values, ipaddress.ip_address) for field in ("gateway", "dns"))
    for field in ("gateway", "dns"):
        if field in values and not addresses:
            raise UserError(about(name, f"{field}: only with a fixed address (add address=, such as 192.0.2.7/24)"))
    for gateway in gateways:
        own = [each for each in addresses if each.version == gateway.version]
        is_near = any(gateway in each.network or gateway.is_link_local for each in own)
        if not is_near or gateway in (each.ip for each in own):
            networks = ", ".join(str(each.network) for each in addresses)
            raise UserError(about(name, f"gateway: not valid: {gateway} (expected another address in {networks})"))
    if len({gateway.version for gateway in gateways}) < len(gateways):
        raise not_valid(name, "gateway", values["gateway"])
    return FirstLogin(
        user=values.get("user", ""),
        keys=_read_keys(host, name, values["ssh-key"]) if "ssh-key" in values else (),
        has_password="password-file" in values,
        addresses=tuple(map(str, addresses)),
        gateways=tuple(map(str, gateways)),
        name_servers=tuple(map(str, servers)),
    )


def read_password(host: Host, name: str, path: str) -> str:
    """Return the hash of the password in a file, or for - on standard input. Raises UserError, CommandError."""
    password = read_secret(host, path, f"{name}: password-file", "password", asks_twice=True)
    if PASSWORD_HASH.fullmatch(password):
        return password
    if len(password.encode()) > openssl.PASSWORD_BYTES:
        raise UserError(about(name, f"password-file: too long (expected at most {openssl.PASSWORD_BYTES} bytes)"))
    return openssl.hash_password(host, password)


def _parse_address(text: str) -> ipaddress.IPv4Interface | ipaddress.IPv6Interface:
    address = ipaddress.ip_interface(text)
    network = address.network
    is_edge = network.num_addresses > 2 and address.ip in (network.network_address, network.broadcast_address)
    if "/" not in text or "%" in text or address.is_multicast or (is_edge and address.version == 4):
        raise ValueError(text)
    return address


def _parse_list(name: str, field: str, values: Mapping[str, str], parse: Callable[[str], Any]) -> list[Any]:
    try:
        return [parse(word) for word in re.split(r"[,\s]+", values[field].strip())] if field in values else []
    except ValueError:
        raise not_valid(name, field, values[field]) from None


def _read_keys(host: Host, name: str, value: str) -> tuple[str, ...]:
    """Return the public keys of a file, or of the value itself. No message has their text: it may be a private key."""
    is_text = KEY.search(value) or PRIVATE_KEY.search(value) or PUTTY_KEY.search("\n".join(value.splitlines()))
    try:
        text = value if is_text else host.read_user_text(value)
    except OSError as error:
        raise cannot_read(f"{name}: ssh-key", error, f"expected {EXPECTED['ssh-key']}") from None
    if PRIVATE_KEY.search(text):
        raise UserError(about(name, "ssh-key: is a private key (expected the public one, whose file ends with .pub)"))
    # A web page gives no-break spaces, and a list of YAML a dash.
    lines = [line.replace("\N{NO-BREAK SPACE}", " ").strip().removeprefix("- ") for line in text.splitlines()]
    lines = PUTTY_KEY.sub(_convert_key, "\n".join(lines)).splitlines()
    keys = tuple(line.strip() for line in lines if line and not line.startswith("#"))
    if not keys or not all(map(_is_key, keys)):
        raise UserError(about(name, "ssh-key: a line is not a complete public key (expected ssh-ed25519 AAAA...)"))
    return keys


def _convert_key(match: re.Match[str]) -> str:
    """Return a key as PuTTY saves it (RFC 4716) as a line of authorized_keys; a damaged one as it is."""
    lines = match[1].replace("\\\n", "").splitlines()
    content = "".join(line for line in lines if ":" not in line)
    comments = [line.partition(":")[2].strip(' "') for line in lines if line.lower().startswith("comment:")]
    try:
        key = base64.b64decode(content)
        kind = key[4 : 4 + int.from_bytes(key[:4], "big")].decode("ascii")
    except ValueError:
        return match[0]
    return " ".join((kind, content, *comments))


def _is_key(line: str) -> bool:
    """Tell whether a line has a key that is not cut off: strings with their lengths, its type first (RFC 4253, 6.6)."""
    match = KEY.search(line)
    try:
        rest = base64.b64decode(match[2]) if match else b""
        parts = []
    except ValueError:
        return False
    while len(rest) >= 4 + (size := int.from_bytes(rest[:4], "big")):
        parts.append(rest[4 : 4 + size])
        rest = rest[4 + size :]
    return match is not None and not rest and len(parts) > 1 and parts[0] == match[1].encode()


def make_user(name: str, **more: object) -> dict[str, object]:
    """Return cloud-init's setting for the administrator, who is the image's own user under this name, if any."""
    # useradd refuses a user whose group is there already, as admin is on Ubuntu, unless it is named.
    named = {"name": name, "primary_group": name} if name else {}
    # Else cloud-init stores root's keys with a command that only sends root away.
    return {"user": {**named, **more}, **({"disable_root": False} if name == "root" else {})}


def make_settings(login: FirstLogin, password_hash: str) -> dict[str, object]:
    """Return cloud-init's settings for the login of a new system; none if it has none."""
    settings = make_user(login.user) if login.user else {}
    if login.keys:
        settings["ssh_authorized_keys"] = list(login.keys)
    if password_hash:
        # Beside a key the password is for the console alone.
        settings.update(password=password_hash, chpasswd={"expire": False}, ssh_pwauth=not login.keys)
    return settings


def refuse_overlap(name: str, own: Iterable[str], path: str, user_data: str) -> None:
    """Raise UserError for a setting that both parts have: cloud-init would drop one of them."""
    given = first_boot.list_settings(user_data)
    for setting in own:
        if setting in given:
            problem = f"{path} sets {setting}, and so does user=, ssh-key= or password-file="
            raise UserError(about(name, f"user-data: {problem} (leave one of them out)"))


def find_name_servers(host: Host) -> tuple[str, ...]:
    """Return the name servers of this node that a guest can reach too."""
    for path in RESOLVERS:
        with contextlib.suppress(OSError, ValueError):
            words = re.findall(r"^nameserver\s+([0-9a-fA-F.:]+)\s*$", host.read(path), re.MULTILINE)
            if servers := tuple(word for word in words if not ipaddress.ip_address(word).is_loopback):
                return servers
    return ()


def format_network_config(login: FirstLogin, mac: str) -> str:
    """Return the addresses of the interface with a MAC address, in version 1, which every system takes."""
    subnets = []
    gateways = {":" in gateway: gateway for gateway in login.gateways}
    for address in login.addresses:
        subnet: dict[str, object] = {"type": "static6" if ":" in address else "static", "address": address}
        if gateway := gateways.pop(":" in address, ""):
            subnet["gateway"] = gateway
        subnets.append(subnet)
    if login.name_servers:
        subnets[0]["dns_nameservers"] = list(login.name_servers)
    interface = {"type": "physical", "name": "eth0", "mac_address": mac, "subnets": subnets}
    return str(yaml.safe_dump({"version": 1, "config": [interface]}))
