"""Who gets alerts by mail and webhook, and how many: notify of cluster.yaml, as setup has installed it, and alert.conf.

/etc/kvmha/alert.conf has one setting to a line::

    mail ops@example.org
    webhook https://chat.example.org/hook
    repeat 600
    most 20

``repeat``: seconds in which the same alert is not sent again; ``most``: alerts in an hour, without the urgent ones.
"""

from __future__ import annotations

from kvmha.errors import UserError
from kvmha.record import Record
from kvmha.store.files import ALERT_CONF, NOTIFY

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

DEFAULT_REPEAT_S = 600.0
DEFAULT_MOST = 20

SMTP_PORTS = {"starttls": 587, "implicit": 465, "off": 25}


class Relay(Record):
    """An SMTP server that takes mails."""

    host: str
    tls: str = "starttls"
    port: int | None = None
    sender: str | None = None
    user: str | None = None
    password: str | None = None
    password_file: str | None = None


class Webhook(Record):
    """A URL that takes JSON, with a login, a token, or neither."""

    url: str | None = None
    url_file: str | None = None
    user: str | None = None
    password: str | None = None
    password_file: str | None = None
    token: str | None = None
    token_file: str | None = None


class Recipients(Record):
    """The field notify of cluster.yaml."""

    mail: tuple[str, ...] = ()
    smtp: Relay | None = None
    webhooks: tuple[Webhook, ...] = ()
    report: str | None = None
    """When the daily report is sent, as HH:00."""

    @property
    def is_empty(self) -> bool:
        """Whether no alerts are wanted."""
        return not (self.mail or self.webhooks)


class Channels(Record):
    """The recipients, and the limits."""

    mail: tuple[str, ...] = ()
    webhooks: tuple[str, ...] = ()
    described: Recipients = Recipients()
    """Those of cluster.yaml, beside these of alert.conf."""
    repeat_s: float = DEFAULT_REPEAT_S
    most: int = DEFAULT_MOST
    mistakes: tuple[str, ...] = ()
    """Lines that are not valid; the others count."""

    @property
    def is_empty(self) -> bool:
        """Whether there is no recipient."""
        return not (self.mail or self.webhooks) and self.described.is_empty


def parse_channels(text: str) -> Channels:
    """Return the channels of a configuration file's text."""
    channels = Channels()
    for number, line in enumerate(text.splitlines(), 1):
        parts = line.partition("#")[0].split(None, 1)
        if not parts:
            continue
        setting = parts[0]
        value = parts[-1].strip() if len(parts) > 1 else ""
        if "\ufffd" in value:
            problem = f"{ALERT_CONF.path}:{number}: not UTF-8 (save the file as UTF-8)"
            channels = channels.replace(mistakes=(*channels.mistakes, problem))
        elif setting == "mail" and is_address(value):
            channels = channels.replace(mail=(*channels.mail, value))
        elif setting == "webhook" and is_url(value):
            channels = channels.replace(webhooks=(*channels.webhooks, value))
        elif setting == "repeat" and value.isdecimal():
            channels = channels.replace(repeat_s=float(value))
        elif setting == "most" and value.isdecimal() and int(value):
            channels = channels.replace(most=int(value))
        else:
            expected = "mail ADDRESS, webhook URL, repeat SECONDS or most NUMBER; one to a line, without quotes"
            # The rest of a line that is meant for a webhook may be its key.
            shown = " ".join(parts).strip()[:80] if setting.lower().startswith(("mail", "repeat", "most")) else ""
            problem = f"{ALERT_CONF.path}:{number}: not valid{shown and f': {shown}'} (expected: {expected})"
            channels = channels.replace(mistakes=(*channels.mistakes, problem))
    return channels


def is_address(text: str) -> bool:
    """Tell whether a text is one mail address or local user, and nothing that sendmail would take for more."""
    plain = text.replace("@", "a", 1)
    return (
        bool(ascii_address(text))
        and text[0] not in "-@"
        and all(letter.isalnum() or letter in "._+-" for letter in plain)
    )


def ascii_address(text: str) -> str:
    """Return a mail address with its domain as mail servers know it; empty where that is not possible."""
    user, at, domain = text.partition("@")
    try:
        return text if text.isascii() else f"{user}{at}".encode("ascii").decode() + domain.encode("idna").decode()
    except UnicodeError:
        return ""


def is_url(text: str) -> bool:
    """Tell whether a text is the URL of a webhook; urllib cannot use one with a user and a password."""
    from urllib.parse import urlsplit

    try:
        parts = urlsplit(text)
        is_complete = bool(parts.hostname) and parts.port != 0 and parts.username is None
    except ValueError:
        return False
    return parts.scheme in ("http", "https") and is_complete and not any(letter.isspace() for letter in text)


def read_channels(host: Host) -> Channels:
    """Return the channels that this machine's configuration has. One that both files name counts once."""
    channels = read_conf(host)
    try:
        described = NOTIFY.read(host, Recipients) or Recipients()
    except UserError as error:
        return channels.replace(mistakes=(*channels.mistakes, str(error)))
    return channels.replace(
        mail=tuple(address for address in channels.mail if address not in described.mail),
        webhooks=tuple(url for url in channels.webhooks if all(url != hook.url for hook in described.webhooks)),
        described=described,
    )


def read_conf(host: Host) -> Channels:
    """Return the channels of alert.conf alone."""
    try:
        return parse_channels(host.read_user_text(ALERT_CONF.path))
    except FileNotFoundError:
        return Channels()
    except OSError as error:
        # Pacemaker's alert agent is hacluster, and the file often root's alone.
        return Channels(mistakes=(f"{ALERT_CONF.path}: cannot read: {error.strerror}",))
