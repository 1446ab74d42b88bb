"""What libvirt knows of a guest before its start: whether it takes the definition, and has its pools and secrets."""

from __future__ import annotations

from kvmha.record import Record
from kvmha.tools.libvirt.connection import DirectConnection, LibvirtError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

    from kvmha.tools.domain.disks import Image, Secret
    from kvmha.tools.domain.start_needs import StartNeeds

POOL_LIMIT = 30.0
"""Seconds that a storage pool may take to start or to look for its volumes: it may be on another machine."""

SECRET = "secret "
"""What the name of a missing secret starts with."""

SECRETS_FOLDER = "/etc/libvirt/secrets"

USAGE_TYPES = {"volume": 1, "ceph": 2, "iscsi": 3, "tls": 4, "vtpm": 5}
"""virSecretUsageType."""

ABSENT = ("NO_STORAGE_POOL", "NO_STORAGE_VOL", "NO_SECRET", "NO_NETWORK", "NO_NWFILTER")
"""libvirt's errors for an object that it does not have."""

MISTAKES = ("XML_ERROR", "XML_DETAIL", "CONFIG_UNSUPPORTED")
"""Those for a definition that it does not take."""

VOLUME_KINDS = {0: "file", 1: "block"}
"""virStorageVolType."""


class Verdict(Record):
    """What the libvirt of a node says of a definition."""

    error: str = ""
    """Why it would not start the guest."""
    is_mistake: bool = False
    """The error is about the definition itself, and not about something that the node lacks."""
    is_absence: bool = False
    """It is about a pool, volume, secret or network that libvirt does not have, or a secret without a value."""
    memory_kib: int = 0
    """What QEMU would be started with, without memory devices."""

    @property
    def is_certain(self) -> bool:
        """Whether a start would fail for sure; other errors may come of libvirt only pretending one."""
        return self.is_mistake or self.is_absence


class StartObjects(DirectConnection):
    """Questions that change nothing."""

    def judge_definition(self, xml: str) -> Verdict:
        """Have libvirt make QEMU's command line from a definition. Raises LibvirtUnreachable."""
        import re
        from xml.etree import ElementTree

        from kvmha.tools.domain import parse_tree
        from kvmha.tools.domain.disks import read_disks

        domain = parse_tree(xml)
        # With such a card the daemon of libvirt 9.0 dies in this call, and it would open the host's TPM. It refuses
        # each PCI device here, as only a real start chooses the driver.
        for devices in domain.findall("devices"):
            for path in ("interface[@type='hostdev']", "tpm/backend[@type='passthrough']/..", "hostdev[@type='pci']"):
                devices[:] = [device for device in devices if device not in devices.findall(path)]
        # Only a real start looks for a USB device; find_missing_files does that too.
        for source in domain.findall("devices/hostdev[@type='usb']/source"):
            if source.find("address") is None and source.find("vendor") is not None:
                ElementTree.SubElement(source, "address", bus="1", device="1")

        def query(libvirt: Any, connection: Any) -> Verdict:
            try:
                for image in (image for disk in read_disks(domain) for image in disk.images if image.volume):
                    pool = _find(libvirt, connection.storagePoolLookupByName, image.pool)
                    if pool is not None and not pool.isActive():
                        # start_resources may start it; find_missing tells if not.
                        return Verdict()
                    if pool is not None:
                        self._find_volume(libvirt, pool, image.volume)
                line = connection.domainXMLToNative("qemu-argv", ElementTree.tostring(domain, encoding="unicode"), 0)
            except libvirt.libvirtError as error:
                if not connection.isAlive():
                    raise
                message = " ".join(str(error).partition("\n")[0].split())
                # numad is asked only at a real start.
                if "numad" in message:
                    return Verdict()
                is_mistake = _has_code(libvirt, error, MISTAKES) or error.get_error_domain() == libvirt.VIR_FROM_DOMAIN
                return Verdict(error=message, is_mistake=is_mistake, is_absence=_has_code(libvirt, error, ABSENT))
            size, unit = [("0", "k"), *re.findall(r" -m (?:size=)?(\d+)([kMG]?)\b", line)][-1]
            return Verdict(memory_kib=int(size) << {"k": 0, "G": 20}.get(unit, 10))

        return self._call(query, limit=POOL_LIMIT)

    def find_missing(self, needs: StartNeeds, *, starts_resources: bool) -> tuple[str, ...]:
        """Return the objects that libvirt lacks for a start; with ``starts_resources`` they need not be active."""

        def query(libvirt: Any, connection: Any) -> Iterator[str]:
            for kind, names, find in (
                ("storage pool", needs.pools, connection.storagePoolLookupByName),
                ("network", needs.networks, connection.networkLookupByName),
            ):
                for name in names:
                    found = _find(libvirt, find, name)
                    if found is None or not (found.isActive() or starts_resources):
                        yield f"{kind} {name}" if found is None else f"active {kind} {name}"
            for image in needs.volumes:
                pool = _find(libvirt, connection.storagePoolLookupByName, image.pool)
                if pool is not None and pool.isActive() and self._find_volume(libvirt, pool, image.volume) is None:
                    yield f"volume {image.label}"
            for secret in needs.secrets:
                if _find_secret(libvirt, connection, secret) is None:
                    yield SECRET + secret.label
            for name in needs.filters:
                if _find(libvirt, connection.nwfilterLookupByName, name) is None:
                    yield f"network filter {name}"

        return self._call(lambda libvirt, connection: tuple(query(libvirt, connection)), limit=POOL_LIMIT)

    def locate_volume(self, image: Image) -> Image:
        """Return a volume as the file or device that it is; any other as it is. Raises LibvirtError.

        libvirt knows it from then on, also if another node has made it.
        """

        def query(libvirt: Any, connection: Any) -> Image:
            volume = self._find_volume(libvirt, connection.storagePoolLookupByName(image.pool), image.volume)
            if volume is None:
                raise LibvirtError(f"has no volume {image.volume} in the storage pool {image.pool}")
            kind = VOLUME_KINDS.get(volume.info()[0])
            return image if kind is None else image.replace(kind=kind, path=volume.path())

        return self._call(query, limit=POOL_LIMIT)

    def secret_uuid(self, secret: Secret) -> str:
        """Return the UUID of a secret. Raises LibvirtError if there is no such secret."""
        return self._on_secret(secret, lambda found: found.UUIDString())  # type: ignore[no-any-return]

    def secret_value(self, secret: Secret) -> bytes:
        """Return the value of a secret. Raises LibvirtError, also for one that is private."""
        return self._on_secret(secret, lambda found: found.value(0))  # type: ignore[no-any-return]

    def define(self, xml: str) -> None:
        """Make a persistent domain."""
        self._call(lambda _libvirt, connection: connection.defineXML(xml))

    def start_pool(self, name: str) -> bool:
        """Start a storage pool, or see what is new in one that is active; tell whether it was started."""

        def start(_libvirt: Any, connection: Any) -> bool:
            pool = connection.storagePoolLookupByName(name)
            if pool.isActive():
                pool.refresh(0)
                return False
            pool.create(0)
            return True

        return self._call(start, limit=POOL_LIMIT)

    def start_network(self, name: str) -> bool:
        """Start a network that is not active; tell whether it was started."""

        def start(_libvirt: Any, connection: Any) -> bool:
            network = connection.networkLookupByName(name)
            if network.isActive():
                return False
            network.create()
            return True

        return self._call(start)

    def _on_secret(self, secret: Secret, act: Callable[[Any], Any]) -> Any:
        def query(libvirt: Any, connection: Any) -> Any:
            found = _find_secret(libvirt, connection, secret)
            if found is None:
                raise LibvirtError(f"has no secret {secret.label}")
            return act(found)

        return self._call(query)

    def _find_volume(self, libvirt: Any, pool: Any, name: str) -> Any:
        """Return a volume, or None. A pool does not notice by itself what another node has made or removed."""
        volume = _find(libvirt, pool.storageVolLookupByName, name)
        try:
            if volume is not None and volume.info():
                return volume
        except libvirt.libvirtError:
            pass
        if not self.is_read_only:
            pool.refresh(0)
        return _find(libvirt, pool.storageVolLookupByName, name)


def secret_path(uuid: str) -> str:
    """Return the file in which libvirt keeps the value of a secret that is not ephemeral, in base64."""
    return f"{SECRETS_FOLDER}/{uuid}.base64"


def _has_code(libvirt: Any, error: Any, names: tuple[str, ...]) -> bool:
    return error.get_error_code() in [getattr(libvirt, f"VIR_ERR_{name}") for name in names]


def _find(libvirt: Any, find: Callable[..., Any], *keys: object) -> Any:
    try:
        return find(*keys)
    except libvirt.libvirtError as error:
        if _has_code(libvirt, error, ABSENT):
            return None
        raise


def _find_secret(libvirt: Any, connection: Any, secret: Secret) -> Any:
    if not secret.uuid:
        return _find(libvirt, connection.secretLookupByUsage, USAGE_TYPES.get(secret.usage_type, 0), secret.usage)
    digits = secret.uuid.replace("-", "")
    return next((each for each in connection.listAllSecrets(0) if each.UUIDString().replace("-", "") == digits), None)
