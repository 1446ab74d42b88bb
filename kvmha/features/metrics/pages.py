"""The exporter's two pages, each made once for all who ask within some seconds."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Mapping
from http import HTTPStatus

from kvmha.errors import UserError
from kvmha.features.metrics.shared_answer import SharedAnswer
from kvmha.host import CommandError, Host

Pages = Mapping[str, Callable[[], tuple[int, str]]]
"""By name, what returns a page's HTTP status and its text."""

METRICS = "metrics"
STATUS = "status"


def make_pages(host: Host, render_metrics: Callable[[], str]) -> Pages:
    """Return the pages as this process gathers them."""
    # The process at the port has no use for all that this loads.
    from kvmha.actions.status.status_page import render_page

    makers = {METRICS: render_metrics, STATUS: lambda: render_page(host, metrics_url="/metrics")}
    return {name: functools.partial(answer, name, SharedAnswer(host, make)) for name, make in makers.items()}


def answer(name: str, make: Callable[[], str]) -> tuple[int, str]:
    """Return a page, or the reason why there is none, with its status."""
    try:
        return HTTPStatus.OK, make()
    except (CommandError, UserError) as error:
        return HTTPStatus.SERVICE_UNAVAILABLE, f"{error}\n"
    except Exception as error:  # a mistake of ours: an empty answer would tell nobody
        print(f"kvmha: metrics: {name}: {type(error).__name__}: {error}", file=sys.stderr, flush=True)
        return HTTPStatus.INTERNAL_SERVER_ERROR, "internal error (journalctl -u kvmha-collector has the details)\n"
