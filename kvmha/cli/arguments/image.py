"""The arguments of kvmha image."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options, add_override

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser("image", description="Keep ISO images and cloud images on all nodes.")
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    addition = verbs.add_parser(
        "add",
        help="copy an ISO image or a cloud image to all nodes",
        description="Add an image for kvmha guest create and guest cdrom; xz, gzip and bzip2 are unpacked. "
        "The nodes copy it by ssh as root; a node "
        "that is offline copies it when it is back. Exit code 0: all online nodes have it; 1: not all, and the same "
        "command continues; 2: refused, and nothing was changed.",
    )
    source = addition.add_mutually_exclusive_group(required=True)
    source.add_argument(
        "source", metavar="FILE|URL", nargs="?", help="a file, http://, https://, or - for standard input"
    )
    source.add_argument("--url-file", metavar="FILE", help="read a URL with a password from this file, or from -")
    addition.add_argument("--name", default="", help="the image's name (default: that of its file)")
    addition.add_argument(
        "--checksum", "--sha256", "--sha512", metavar="SUM", help="refuse a file with another SHA-256 or SHA-512"
    )
    addition.add_argument("--size", metavar="BYTES", type=int, default=0, help="refuse an image of another size")
    addition.set_defaults(handler=_add)
    listing = verbs.add_parser(
        "list",
        help="show the images, their nodes and their guests",
        description="Show the images, the nodes that have a copy, and the guests that have one in a drive.",
    )
    listing.add_argument("--json", action="store_true", help="as JSON")
    listing.set_defaults(handler=_print_images)
    removal = verbs.add_parser(
        "remove",
        help="delete an image on all nodes",
        description="Delete an image that no guest has in a drive; guests that were made from it do not need it. Exit "
        "code 0: removed; 1: it failed; 2: refused, and nothing was changed.",
    )
    removal.add_argument("name", metavar="NAME")
    removal.set_defaults(handler=_remove)
    for verb in (addition, removal):
        add_override(verb, "continue although an online node does not answer")
        add_change_options(verb)


def _add(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.disks.image import add

    return add(args, host)


def _print_images(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.disks.image import print_images

    return print_images(args, host)


def _remove(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.disks.image import remove

    return remove(args, host)
