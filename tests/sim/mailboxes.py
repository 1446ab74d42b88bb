"""An operator's mail. The nodes get a sendmail that keeps what it is given; no mail server is played."""

from __future__ import annotations

from email import message_from_bytes, policy

from kvmha.store.files import NOTIFY
from kvmha.tools.alert_conf import Recipients

SENDMAIL = "/usr/local/sbin/sendmail"
MAILBOX = "/root/mailbox"
START = b"To: ops@example.org"


def install_sendmail(node):
    node.files.put(SENDMAIL, f"#!/bin/sh\ncat >>{MAILBOX}\n", 0o755)


def break_sendmail(node):
    node.files.put(SENDMAIL, "#!/bin/sh\nexit 75\n", 0o755)


def connect(world):
    """Give each node the recipient as kvmha cluster setup does, and return the world."""
    for node in world.nodes.values():
        install_sendmail(node)
        node.files.put(NOTIFY.path, NOTIFY.render(Recipients(mail=("ops@example.org",))), 0o640)
    world.changed()
    return world


def take(world):
    """Return the mails since the last call, node by node."""
    mails = []
    for node in (node for node in world.nodes.values() if node.files.find(MAILBOX)):
        texts = node.files.read(MAILBOX).split(START)[1:]
        mails += [message_from_bytes(START + text, policy=policy.default) for text in texts]
        node.files.put(MAILBOX, "")
    return mails


def take_subjects(world):
    return [mail["Subject"].removeprefix("[kvmha] ") for mail in take(world)]
