"""Make ready the storage pools, volumes and networks of libvirt that a guest needs."""

from __future__ import annotations

from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.tools.domain.start_needs import parse_start_needs
from kvmha.tools.libvirt import LibvirtError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.libvirt import LocalLibvirt


def prepare_resources(agent: VirtualDomain, libvirt: LocalLibvirt, xml: str) -> None:
    """Have the libvirt of that connection know a definition's volumes, which another node may have made.

    With start_resources its pools and networks are started first. Raises OcfError.
    """
    if not agent.param("start_resources") and "volume" not in xml:
        return
    needs = parse_start_needs(xml)
    for kind, names, start_one in (
        ("storage pool", needs.pools, libvirt.start_pool),
        ("network", needs.networks, libvirt.start_network),
    ):
        if agent.param("start_resources"):
            for name in names:
                try:
                    if start_one(name):
                        agent.report.log(f"started the {kind} {name}")
                except LibvirtError as error:
                    raise OcfError(codes.ERR_GENERIC, f"cannot start the {kind} {name}: {error}") from None
    for image in needs.volumes:
        try:
            libvirt.locate_volume(image)
        except LibvirtError as error:
            # The start, or the migration, fails with libvirt's own reason if it has to.
            agent.report.log(f"volume {image.label}: {error}", warning=True)
