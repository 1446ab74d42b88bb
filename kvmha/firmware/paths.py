"""Where libvirt keeps a guest's UEFI variables and the state of its TPM."""

from __future__ import annotations

from kvmha.policy.values.formats import format_list
from kvmha.tools.domain import parse_identity, parse_nvram, parse_tree
from kvmha.tools.linux import mountinfo

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.host import Host

NVRAM = "nvram"
NVRAM_FOLDER = "/var/lib/libvirt/qemu/nvram"

TPM_FOLDER = "/var/lib/libvirt/swtpm"
"""Where libvirt has a folder for each guest with an emulated TPM, named after its UUID."""

TPM_STATES = {"tpm2-00.permall": "tpm2", "tpm-00.permall": "tpm1.2"}
"""The files that swtpm keeps a TPM's lasting state in, by version, and libvirt's folders for them.

It replaces the file as a whole, so that it can be read at any time.
"""


def parse_paths(xml: str) -> dict[str, str]:
    """Return where libvirt keeps the UEFI variables and the TPM of a definition, by NVRAM and swtpm's file name.

    A TPM whose state is dropped on purpose is left out, and so is NVRAM that is not a file.
    """
    domain = parse_tree(xml)
    identity = parse_identity(xml.encode())
    files = {}
    loader = domain.find("os/loader")
    nvram = domain.find("os/nvram")
    is_flash = domain.find("os[@firmware='efi']") is not None or domain.find("os/loader[@type='pflash']") is not None
    is_stateless = loader is not None and (loader.get("stateless") == "yes" or loader.get("type") == "rom")
    if (is_flash or nvram is not None) and not is_stateless and (nvram is None or nvram.get("type", "file") == "file"):
        is_qcow2 = any(element is not None and element.get("format") == "qcow2" for element in (loader, nvram))
        files[NVRAM] = parse_nvram(xml) or f"{NVRAM_FOLDER}/{identity.name}_VARS.{'qcow2' if is_qcow2 else 'fd'}"
    for backend in domain.findall("devices/tpm/backend[@type='emulator']"):
        name = "tpm-00.permall" if backend.get("version") == "1.2" else "tpm2-00.permall"
        source = backend.find("source")
        if source is not None:
            files[name] = source.get("path", "") + (f"/{name}" if source.get("type") == "dir" else "")
        elif identity.uuid and backend.get("persistent_state") != "no":
            files[name] = f"{TPM_FOLDER}/{identity.uuid}/{TPM_STATES[name]}/{name}"
    return files


def find_local_paths(host: Host, xml: str) -> dict[str, str]:
    """Return those of these files that only this node has; the others need no copies."""
    paths = parse_paths(xml)
    mounts = mountinfo.read(host) if paths else ()
    on = {name: mountinfo.resolve_path(host, path, mounts)[1] for name, path in paths.items()}
    return {name: paths[name] for name, mount in on.items() if mount is None or not mount.is_shared}


def describe(names: Iterable[str]) -> str:
    """Return what these files are, for a message."""
    return format_list(dict.fromkeys("UEFI variables" if name == NVRAM else "TPM" for name in sorted(names)))
