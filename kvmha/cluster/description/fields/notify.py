"""Fields of cluster.yaml about who gets alerts, and their validation across fields."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kvmha.cluster.description import parsers
from kvmha.cluster.description.yaml_reader import Field, choice_field, number_field, path_field
from kvmha.policy.cluster.secret_names import HIDDEN
from kvmha.tools import alert_conf
from kvmha.tools.alert_conf import SMTP_PORTS, Relay, Webhook


def _parse_address(text: str) -> str:
    if not alert_conf.is_address(text):
        raise ValueError(text)
    return text


def _parse_url(text: str) -> str:
    if text != HIDDEN and not alert_conf.is_url(text):
        raise ValueError(text)
    return text


def _secret_fields(name: str, help: str, **more: Any) -> tuple[Field, Field]:
    """Return the field for a secret, and that for a file with it."""
    options = {"parse": parsers.line, "expects": "one line of text", **more}
    return (
        Field(name=name, free=True, is_secret=True, help=help, **options),
        path_field(f"{name}_file", help="Or a file on each node that has it; setup makes it root:haclient, mode 640."),
    )


LOGIN = (
    Field(name="user", parse=parsers.line, free=True, help="The name for a login.", expects="one line of text"),
    *_secret_fields("password", "The password of that user."),
)

RELAY = (
    Field(name="host", parse=parsers.host, required=True, help="The server.", expects="a host name or an address"),
    choice_field(
        "tls",
        tuple(SMTP_PORTS),
        default="starttls",
        help="How mails are encrypted. The nodes must trust the server's certificate.",
    ),
    number_field("port", "", 1, 65535, help="If it is not 587 for starttls, 465 for implicit, or 25 for off."),
    Field(
        name="sender",
        parse=_parse_address,
        help="The mails' From. Without it: user, if that is an address, or else the recipient.",
        expects="a mail address",
    ),
    *LOGIN,
)

WEBHOOK = (
    *_secret_fields(
        "url", "Where each alert is posted.", parse=_parse_url, expects="an http or https URL, without a login"
    ),
    *LOGIN,
    *_secret_fields("token", "Sent as Authorization: Bearer."),
)

NOTIFY = (
    Field(
        name="mail",
        shape="values",
        parse=_parse_address,
        default=(),
        help="Who gets a mail.",
        expects="a list of mail addresses",
    ),
    Field(
        name="smtp",
        shape="fields",
        inner=RELAY,
        make=Relay,
        optional=True,
        help="The relay that takes these mails. Without it each node needs sendmail.",
        expects="the field host",
    ),
    Field(
        name="webhooks",
        shape="records",
        inner=WEBHOOK,
        make=Webhook,
        default=(),
        help="Web servers that get each alert as JSON.",
        expects="a list of webhooks",
    ),
    Field(
        name="report",
        parse=parsers.full_hour,
        help="When they all get the report of the last day, in local time. The first online node sends it, or the "
        "next one if it cannot. After a split or a stop of the whole cluster it may come twice.",
        expects="a full hour, such as 07:00",
    ),
)


def find_errors(values: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield place and message of every contradiction."""
    notify = values.get("notify") or {}
    if notify.get("report") and notify.get("mail") == notify.get("webhooks") == ():
        yield "notify.report", "nobody would get it (expected notify.mail or notify.webhooks)"
    relay = notify.get("smtp") or {}
    if len(relay) == len(RELAY):
        yield from (("notify.smtp", error) for error in _secret_errors(relay))
        if notify.get("mail") == ():
            yield "notify.smtp", "no mail to send (expected addresses in notify.mail)"
        if relay["user"] and relay["tls"] == "off":
            yield "notify.smtp.tls", "the password would not be encrypted (expected starttls or implicit)"
    for number, hook in enumerate(notify.get("webhooks") or ()):
        place = f"notify.webhooks[{number}]"
        if len(hook) == len(WEBHOOK):
            yield from ((place, error) for error in _secret_errors(hook))
            if not _has(hook, "url"):
                yield place, "no address (expected url or url_file)"
            if hook["user"] and _has(hook, "token"):
                yield place, "a login and a token (expected one of them)"


def _has(group: dict[str, Any], secret: str) -> bool:
    return bool(group[secret] or group[f"{secret}_file"])


def _secret_errors(group: dict[str, Any]) -> Iterator[str]:
    for name in group:
        if group[name] and group.get(f"{name}_file"):
            yield f"{name} and {name}_file (expected one of them)"
    if bool(group["user"]) != _has(group, "password"):
        yield "half a login (expected user, and password or password_file)"
