"""The field notify: what it takes, what it refuses, and where its secrets go."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, description_text, render, stored_description
from kvmha.cluster.description.cluster_yaml import DescriptionError
from kvmha.store.files import NOTIFY
from kvmha.tools.alert_conf import Recipients

NODE = "  - {{name: n{0}, addresses: [10.0.0.{0}], fencing: {{agent: fence_ipmilan, options: {{ip: 10.0.9.{0}}}}}}}\n"
NODES = "cluster: demo\nnodes:\n" + NODE.format(1) + NODE.format(2)

WHOLE = """
  mail: [ops@example.org]
  smtp: {host: mail.example.org, user: kvmha, password: 0123sesame}
  webhooks:
    - {url: "https://chat.example.org/sesame", token_file: /etc/kvmha/a token}
    - {url: "http://10.0.0.9", token: sesame}
"""


def parse(notify, **options):
    return cluster_yaml.parse(f"{NODES}notify: {notify}\n", "cluster.yaml", **options)


def test_only_the_nodes_own_file_has_the_secrets():
    described = parse(WHOLE)
    files = render.render(described)
    assert [name for name, text in files.items() if "sesame" in text] == ["notify.json"]
    assert (NOTIFY.parse(files["notify.json"], Recipients), render.file_mode("notify.json")) == (
        described.notify,
        0o600,
    )
    assert "share_with_alerts /etc/kvmha/notify.json '/etc/kvmha/a token'\n" in files["node.sh"]
    stored = description_text.hide_secrets(f"{NODES}notify: {WHOLE}")
    assert "sesame" not in stored
    assert stored_description.is_same(cluster_yaml.parse(stored, "stored", was_parsed=True), described)
    with pytest.raises(DescriptionError, match="stands for a hidden password"):
        cluster_yaml.parse(stored, "shown", needs_secrets=True)


def test_none_is_an_answer_and_silence_is_not():
    assert (parse("none").notify, cluster_yaml.parse(NODES, "cluster.yaml").notify) == (Recipients(), None)
    assert "[" not in render.render(parse("none"))["notify.json"], "that is how the watch's trigger tells"


@pytest.mark.parametrize(
    ("notify", "message"),
    [
        ("ops@example.org", "expected the fields mail, smtp and webhooks, or none"),
        ("", "no value"),
        ("{}", "notify: empty"),
        ("{mail: [-oQ/tmp]}", "expected a list of mail addresses"),
        ("{smtp: {host: mx}}", "no mail to send"),
        ("{mail: [a@b], smtp: {host: mx, user: me}}", "half a login"),
        ("{mail: [a@b], smtp: {host: mx, tls: off, user: me, password: sesame}}", "would not be encrypted"),
        ("{webhooks: [{token: sesame}]}", "no address"),
        ("{webhooks: [{url: 'ftp://x/sesame'}]}", "expected an http or https URL"),
        ("{webhooks: [{url: 'https://me:sesame@x/'}]}", "without a login"),
        ("{webhooks: [{url: 'https://x', token: sesame, token_file: /t}]}", "token and token_file"),
        ("{webhooks: [{url: 'https://x', token: sesame, user: me, password: sesame}]}", "a login and a token"),
        ('{webhooks: [{url: "https://x", token: "sesame\\nHost: y"}]}', "expected one line of text"),
    ],
)
def test_a_mistake_is_named_without_its_secret(notify, message):
    with pytest.raises(DescriptionError, match=message) as raised:
        parse(notify)
    assert "sesame" not in str(raised.value)
