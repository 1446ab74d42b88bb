"""kvmha cluster watch: what a node does by itself after a change of the configuration or of a carrier."""

from __future__ import annotations

import argparse
import os
import sys

from kvmha.features.reconcile import leaving_node, run
from kvmha.host import Host


def handler(args: argparse.Namespace, host: Host) -> int:
    """Do what is due, and print what was changed."""
    if args.history:
        run.remove_history_soon(host)
        return 0
    if args.stopping:
        # systemd sets none after a crash.
        if pid := os.environ.get("MAINPID"):
            leaving_node.follow_shutdown(host, int(pid), _say)
        return 0
    errors = run.run_watch(host, _say)
    for error in errors:
        print(f"kvmha: {error}", file=sys.stderr)
    return 1 if errors else 0


def _say(line: str) -> None:
    print(line, flush=True)
