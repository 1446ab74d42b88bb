"""Send what is no alarm, such as a report, by the way of the alerts."""

from __future__ import annotations

from kvmha.alert import Alert, channels, make_readable
from kvmha.host import Host
from kvmha.tools import alert_conf


def send_message(
    host: Host, subject: str, text: str, *, html: str = "", kind: str = "report", seconds: float = 60.0
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Send what is no alarm by mail and webhook; return whom it reached, and why others failed. Never raises.

    No limit holds it back, and neither the journal nor a program gets it. Without a recipient both are empty.
    """
    title = make_readable(subject)
    text, html = (make_readable(each, len(each)) for each in (text, html))
    message = Alert(kind=kind, subject=title, title=title, sentence=text, page=html)
    configured = alert_conf.read_channels(host)
    delivered, failed = channels.deliver(host, message, configured, 0, seconds=seconds)
    return delivered, (*configured.mistakes, *failed)
