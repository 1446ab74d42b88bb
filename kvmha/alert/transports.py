"""Hand a text to sendmail, an SMTP relay or a webhook. Each raises OSError, ValueError, CommandError."""

from __future__ import annotations

from kvmha.tools.alert_conf import SMTP_PORTS, Relay, Webhook, ascii_address, is_url

TYPE_CHECKING = False
if TYPE_CHECKING:
    from email.message import EmailMessage

    from kvmha.host import Host


def run_sendmail(host: Host, mail: EmailMessage, timeout: float) -> None:
    """Give a mail to this node's mail system."""
    # -t takes the recipient from the header; -i lets a line be a single dot (sendmail(8)).
    host.run("sendmail", "-i", "-t", given=mail.as_string(), timeout=timeout)


def relay_mail(host: Host, relay: Relay, mail: EmailMessage, timeout: float) -> None:
    """Give a mail to a relay."""
    import smtplib
    import ssl
    from email.utils import make_msgid

    user = relay.user or ""
    sender = ascii_address(relay.sender or (user if "@" in user else str(mail["To"])))
    mail["From"] = sender
    mail["Message-ID"] = make_msgid(domain=sender.partition("@")[2] or "localhost")
    place = (relay.host, relay.port or SMTP_PORTS[relay.tls])

    def connect() -> smtplib.SMTP:
        if relay.tls == "implicit":
            return smtplib.SMTP_SSL(*place, timeout=timeout, context=ssl.create_default_context())
        return smtplib.SMTP(*place, timeout=timeout)

    def send() -> None:
        password = _read_secret(host, relay.password, relay.password_file)
        try:
            with connect() as server:
                if relay.tls == "starttls":
                    server.starttls(context=ssl.create_default_context())
                if user:
                    server.login(user, password)
                server.send_message(mail)
        except smtplib.SMTPRecipientsRefused as error:
            raise _describe_refusal(relay, *next(iter(error.recipients.values()))) from None
        except smtplib.SMTPResponseException as error:
            raise _describe_refusal(relay, error.smtp_code, error.smtp_error) from None
        except UnicodeError:
            raise OSError(f"{relay.host}: the user and the password must be ASCII") from None
        except OSError as error:
            raise OSError(f"{relay.host}, port {place[1]}: {error}") from None

    # The timeouts above cover neither the lookup of names, nor all steps together.
    host.call_with_timeout(send, what=relay.host, timeout=timeout)


def _describe_refusal(relay: Relay, code: int, text: bytes | str) -> OSError:
    words = text.decode(errors="replace") if isinstance(text, bytes) else text
    return OSError(f"{relay.host} answered {code} {' '.join(words.split())}")


def post(host: Host, webhook: Webhook, payload: str, timeout: float) -> None:
    """Post JSON to a webhook."""
    import http.client
    import urllib.error
    import urllib.parse
    import urllib.request

    class Unmoved(urllib.request.HTTPRedirectHandler):
        """A redirected POST would go on as a GET, without the alert."""

        def redirect_request(self, *_args: object) -> None:
            return None

    def send() -> None:
        url = _read_secret(host, webhook.url, webhook.url_file)
        if not is_url(url):
            raise OSError(f"{webhook.url_file}: not valid (expected an http or https URL, without a login)")
        headers = {"Content-Type": "application/json", "User-Agent": "kvmha", **_authorize(host, webhook)}
        request = urllib.request.Request(url, data=payload.encode(), headers=headers, method="POST")
        try:
            with urllib.request.build_opener(Unmoved).open(request, timeout=timeout) as answer:
                answer.read(1024)
        except urllib.error.HTTPError as error:
            error.close()
            location = error.headers.get("Location", "") if 300 <= error.code < 400 else ""
            remedy = f" (use {urllib.parse.urljoin(url, location)} instead)" if location else ""
            raise OSError(f"answered {error.code} {error.reason}{remedy}") from None
        except urllib.error.URLError as error:
            raise OSError(str(error.reason)) from None
        except http.client.HTTPException as error:
            raise OSError(f"not a web server: {str(error).strip() or type(error).__name__}") from None

    # The timeout above does not cover the lookup of the host's name.
    host.call_with_timeout(send, what="the webhook", timeout=timeout)


def _authorize(host: Host, webhook: Webhook) -> dict[str, str]:
    import base64

    if webhook.user:
        login = f"{webhook.user}:{_read_secret(host, webhook.password, webhook.password_file)}"
        return {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"}
    token = _read_secret(host, webhook.token, webhook.token_file)
    return {"Authorization": f"Bearer {token}"} if token else {}


def _read_secret(host: Host, value: str | None, path: str | None) -> str:
    """Return a secret that is given, or stands in a file; empty if neither."""
    if not path:
        return value or ""
    try:
        text = host.read_user_text(path).rstrip("\r\n")
    except OSError as error:
        raise OSError(f"{path}: cannot read: {error.strerror}") from None
    if not text or not text.isprintable():
        raise OSError(f"{path}: not valid (expected one line of text)")
    return text
