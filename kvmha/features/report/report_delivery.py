"""Send a report by the way of alerts."""

from __future__ import annotations

from kvmha.alert import channels, messages
from kvmha.errors import UserError
from kvmha.features.report import page
from kvmha.features.report.period_report import PeriodReport
from kvmha.host import Host
from kvmha.record import Record
from kvmha.tools import alert_conf


class Delivery(Record):
    """Whom a report has reached, and why it has not reached others."""

    told: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()


def require_recipients(host: Host) -> None:
    """Raise UserError if this node sends neither mails nor to webhooks."""
    if alert_conf.read_channels(host).is_empty:
        raise UserError("--send: no recipient (add a mail address or a webhook to notify in cluster.yaml)")


def send_report(host: Host, report: PeriodReport, *, is_dry_run: bool) -> Delivery:
    """Send the text, with the page attached; a dry run names the recipients."""
    if is_dry_run:
        return Delivery(told=channels.name_channels(alert_conf.read_channels(host)))
    subject = f"report of {report.cluster or report.node}: {page.summarize(report)}"
    told, failed = messages.send_message(host, subject, page.render_text(report), html=page.render_html(report))
    return Delivery(told=told, failed=failed)
