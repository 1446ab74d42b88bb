"""kvmha guest console: a guest's serial console, or its screen."""

from __future__ import annotations

import argparse
import functools
import os
import sys
from collections.abc import Callable

from kvmha.errors import UserError
from kvmha.features.guests import console, console_holder
from kvmha.host import Host
from kvmha.nodes.calls import Nothing

VNC_PORT = 5900


def run(args: argparse.Namespace, host: Host) -> int:
    """Connect a person or a program with a guest."""
    return _report_taken(lambda: _connect(args, host))


@console.OPEN_CONSOLE.answered_by
def _answer(host: Host, request: console.ConsoleRequest) -> Nothing:
    if code := _report_taken(
        lambda: console.open_here(host, request.guest, request.kind, takes_over=request.takes_over)
    ):
        sys.exit(code)
    return Nothing()


def _report_taken(connect: Callable[[], int]) -> int:
    try:
        return connect()
    except console_holder.TakenError as error:
        if not os.environ.get(console_holder.REPORT_TAKEN):
            raise
        print(f"kvmha: {error}", file=sys.stderr)
        return console_holder.TAKEN_CODE


def _connect(args: argparse.Namespace, host: Host) -> int:
    if args.take_over and (args.vnc or args.stdio):
        raise UserError("--take-over: only for the serial console (leave it out: several people can share the screen)")
    if not args.vnc:
        kind = console.SCREEN if args.stdio else console.SERIAL
        return console.open_console(host, args.guest, kind, takes_over=args.take_over)

    def announce(path: str) -> None:
        print(f"{args.guest}: its screen is at {path} on this node, until Ctrl-C")
        print(f"on your own machine, run:  ssh -N -L {VNC_PORT}:{path} root@{host.name()}")
        print(f"and point a VNC viewer at: localhost:{VNC_PORT}", flush=True)

    console.serve_screen(host, args.guest, announce, functools.partial(print, file=sys.stderr))
    return 0
