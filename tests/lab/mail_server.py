"""A real SMTP server on the lab's network, as the relay of its nodes."""

from __future__ import annotations

import contextlib
import mailbox
import sys
from email import message_from_binary_file, policy

from kvmha.store.files import NOTIFY
from kvmha.tools.alert_conf import Recipients, Relay

PORT = 2525


class Inbox:
    """The mails that the server has taken."""

    def __init__(self, folder):
        self._box = mailbox.Maildir(folder, factory=lambda file: message_from_binary_file(file, policy=policy.default))

    def read(self):
        """Return them in the order of their arrival."""
        keys = sorted(self._box.keys(), key=lambda key: int(key.partition("Q")[2].partition(".")[0]))
        return [self._box[key] for key in keys]

    def list_subjects(self):
        """Return their subjects without kvmha's mark, and without the tests."""
        subjects = (mail["Subject"].removeprefix("[kvmha] ") for mail in self.read())
        return [subject for subject in subjects if not subject.startswith("test from ")]


@contextlib.contextmanager
def serve(lab, folder):
    """Run the server, and yield its inbox and the field notify for it."""
    inbox = Inbox(folder / "mail")
    address = lab.plan.watch_address
    enter = ("nsenter", f"--net=/run/netns/{lab.plan.netns}")
    server = ("-m", "aiosmtpd", "--nosetuid", "--listen", f"{address}:{PORT}", "--class", "aiosmtpd.handlers.Mailbox")
    pid = lab.host.start(*enter, sys.executable, *server, str(folder / "mail"), log=str(folder / "smtp.log"))
    try:
        listening = (lab.host.run(*enter, "ss", "-ltn", timeout=10).out for _ in lab.host.poll(60, 0.2))
        assert any(f":{PORT} " in sockets for sockets in listening), (folder / "smtp.log").read_text()
        yield inbox, Recipients(mail=("ops@example.org",), smtp=Relay(host=address, port=PORT, tls="off"))
    finally:
        lab.host.end(pid)


@contextlib.contextmanager
def notified(lab, folder):
    """Give the nodes that relay as kvmha cluster setup does, and yield its inbox."""
    nodes = [node.name for node in lab.plan.nodes]
    with serve(lab, folder) as (inbox, recipients):
        try:
            for node in nodes:
                lab.write_file(node, NOTIFY.path, NOTIFY.render(recipients))
                lab.run(node, "sync", NOTIFY.path, timeout=60)
            yield inbox
        finally:
            for node in filter(lab.leader, nodes):
                lab.run(node, "rm", "-f", NOTIFY.path, timeout=60, ok=None)
