"""Pass the value of a secret of libvirt to a command, on whichever node that runs, and in no process's arguments."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.tools.domain.disks import Secret

FILE = "/dev/stdin"

# virsh takes only a UUID, and lists each secret as UUID, type and usage. printf is built into the shell.
READ = """\
ask() { virsh --quiet --connect qemu:///system "$@"; }
uuid=${1:-$(ask secret-list | while read -r uuid type usage; do [ "$type $usage" != "$2" ] || echo "$uuid"; done)}
shift 2
value=$(ask secret-get-value "$uuid")
"""

AS_INPUT = READ + '[ "$value" ] && printf %s "$value" | "$@"'

AS_CEPH_KEY = READ + '[ -z "$value" ] || export CEPH_ARGS="--key=$value"; exec "$@"'


def as_input_argv(secret: Secret, *command: str) -> tuple[str, ...]:
    """Return a command that runs another one with the value, in base64, in FILE; it fails for a private secret."""
    return _wrap(AS_INPUT, secret, command)


def as_ceph_key_argv(secret: Secret, *command: str) -> tuple[str, ...]:
    """Return a command that runs a client of Ceph with that key; for a private secret, with this node's keyring."""
    return _wrap(AS_CEPH_KEY, secret, command)


def _wrap(script: str, secret: Secret, command: tuple[str, ...]) -> tuple[str, ...]:
    return ("sh", "-c", script, "sh", secret.uuid, f"{secret.usage_type} {secret.usage}", *command)
