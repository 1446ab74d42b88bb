"""kvmha image: add, list and remove ISO images and cloud images."""

from __future__ import annotations

import argparse
import json

from kvmha.actions.command_frame.secret_input import read_secret
from kvmha.actions.images import downloads, inventory, sources
from kvmha.actions.images.add import ImageRequest, add_image
from kvmha.actions.images.remove import remove_image
from kvmha.cli.change_options import make_options
from kvmha.cli.output import print_progress, print_table, start_report
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.policy.values.formats import format_bytes
from kvmha.record import plain


def add(args: argparse.Namespace, host: Host) -> int:
    """Add an image. Raises UserError if nothing was changed."""
    source = args.source if args.url_file is None else read_secret(host, args.url_file, "--url-file", "URL").strip()
    if args.url_file is not None and not sources.URL.match(source):
        raise UserError(f"--url-file: {args.url_file} has no URL (expected one line with http:// or https://)")
    checksum = None if args.checksum is None else downloads.parse_checksum("--checksum", args.checksum)
    request = ImageRequest(source=source, name=args.name, checksum=checksum, size=args.size)
    report = start_report(args)
    change = add_image(host, request, make_options(args, host, "image add", report))
    image = change.image
    if not args.json and args.dry_run and change.result != "unchanged":
        print(f"{image.name}: would be copied to {', '.join(image.lacking)}")
    elif not args.json:
        print(f"{image.name}: {change.result}, {format_bytes(image.size)} on {', '.join(image.nodes)}")
    report.finish(**plain(change))
    return 0


def remove(args: argparse.Namespace, host: Host) -> int:
    """Remove an image. Raises UserError if nothing was changed."""
    report = start_report(args)
    change = remove_image(host, args.name, make_options(args, host, "image remove", report))
    if not args.json:
        print(f"{args.name}: {'would be removed' if args.dry_run else 'removed'}")
    report.finish(**plain(change))
    return 0


def print_images(args: argparse.Namespace, host: Host) -> int:
    """Print the images."""
    listed = inventory.list_images(host)
    if args.json:
        print(json.dumps(plain(listed), indent=2))
    elif not listed.images:
        print("no images (kvmha image add FILE|URL adds one)")
    else:
        rows = (
            (
                each.name,
                each.kind,
                format_bytes(each.size),
                *(", ".join(names) or "-" for names in (each.nodes, each.lacking, each.guests)),
            )
            for each in listed.images
        )
        print_table(("image", "kind", "size", "on", "missing on", "in a drive of"), rows)
        for node, reason in listed.unanswered.items():
            print_progress(f"{node}: its copies are not known: {reason}")
    if not args.json:
        for path in listed.unlisted:
            print_progress(
                f"{path}: not in the cluster's list of images (delete the file, or add it again: kvmha "
                f"image add {path})"
            )
    return 0
