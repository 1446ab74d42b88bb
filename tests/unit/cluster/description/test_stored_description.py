"""The description that the cluster keeps: whole, without passwords, and refused where it would be applied."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, description_text, stored_description
from kvmha.errors import UserError
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import own_properties

TEXT = """\
# The pair in the cellar; the old password: Sesam1
cluster: demo
timing: {token: 2000}  # token: as measured
nodes:
  - name: n1
    addresses: [10.0.0.1]
    fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.1, password: "Sesam,2", username: admin}}
  - name: n2
    addresses: [10.0.0.2]
    fencing:
      agent: fence_ipmilan
      options:
        password: &shared >-
          Sesam3
        ip: 10.0.9.2
        #passwd: Sesam4
        snmp_auth_password: *shared
guests:
  - {name: web1, config: /etc/kvmha/web1.xml, recovery_limit: 45}
"""

PROBE = "http://192.0.2.7/health?key=Sesam5"

SERVED = f"""\
guests:
  - name: web1
    config: /etc/kvmha/web1.xml
    service:
      probe: {{probe}}
      interval: 30
pools: [{{{{name: one, folder: /srv/one}}}}]
backup: {{{{repository: /srv/backups}}}}
site: {{{{of: paris, pool: one, repository: /srv/paris, services: {{{{db1: '{PROBE}2'}}}}}}}}
"""


def stored(text=TEXT):
    root = cib.parse_tree("<cib><configuration/></cib>")
    stored_description.write(root, text)
    return cib.parse(cib.format_tree(root))


def test_what_was_stored_says_the_same_but_for_the_passwords():
    text = stored_description.read_text(stored())
    assert "Sesam" not in text
    assert "  # token: ..." in text
    assert text.startswith("# The pair in the cellar; the old password: ...\ncluster: demo\ntiming: {token: 2000}")
    read = stored_description.read(stored())
    assert read.timing.token == 2000
    assert read.guests[0].recovery_limit == 45
    options = [node.fencing[0].options for node in read.nodes]
    assert options[0] == {"ip": "10.0.9.1", "password": "...", "username": "admin"}
    assert options[1] == {"ip": "10.0.9.2", "password": "...", "snmp_auth_password": "..."}
    assert stored_description.is_same(read, cluster_yaml.parse(TEXT, "cluster.yaml"))
    assert not stored_description.is_same(read, cluster_yaml.parse(TEXT.replace("45", "46"), "cluster.yaml"))


@pytest.mark.parametrize("written", [PROBE, f"'{PROBE}'", f"&own {PROBE}", f">-\n        {PROBE}"])
def test_probes_are_stored_whole_shown_without_their_paths_and_not_applied_so(written):
    text = TEXT.split("guests:")[0] + SERVED.format(probe=written)
    kept = stored_description.read(stored(text))
    assert (kept.guests[0].service.probe, kept.site.services) == (PROBE, {"db1": f"{PROBE}2"})
    shown = description_text.hide_for_readers(text)
    copy = cluster_yaml.parse(shown, "copy.yaml")
    assert ("Sesam" in shown, copy.guests[0].service.probe) == (False, "http://192.0.2.7/...")
    with pytest.raises(cluster_yaml.DescriptionError) as caught:
        cluster_yaml.parse(shown, "copy.yaml", needs_secrets=True)
    assert all(f"{place}: ... stands for" in str(caught.value) for place in ("service.probe", "site.services.db1"))


def test_a_repository_whose_login_is_hidden_is_not_applied():
    text = TEXT + "backup: {repository: 'rest:https://...@nas/'}\n"
    with pytest.raises(cluster_yaml.DescriptionError, match=r"backup\.repository: \.\.\. stands for"):
        cluster_yaml.parse(text, "copy.yaml", needs_secrets=True)


def test_a_copy_without_its_passwords_is_not_applied():
    with pytest.raises(cluster_yaml.DescriptionError) as caught:
        cluster_yaml.parse(description_text.hide_secrets(TEXT), "copy.yaml", needs_secrets=True)
    assert str(caught.value).splitlines()[0] == (
        "copy.yaml:7: nodes[0].fencing.options.password: ... stands for a hidden password (write the real value)"
    )
    assert cluster_yaml.parse(TEXT, "cluster.yaml", needs_secrets=True).cluster == "demo"


def test_none_and_a_damaged_one_are_told_apart():
    assert stored_description.read(cib.parse("<cib><configuration/></cib>")) is None
    root = cib.parse_tree("<cib><configuration/></cib>")
    own_properties.write(root, blocks.DESCRIPTION, {blocks.DESCRIPTION.place: "damaged"})
    with pytest.raises(UserError, match="the description applied last: damaged"):
        stored_description.read(cib.parse(cib.format_tree(root)))


def test_one_of_a_newer_version_is_left_alone(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(stored_description, "DESCRIPTION", blocks.DESCRIPTION.replace(format=2))
        newer = stored()
    with pytest.raises(UserError, match="written by a newer kvmha"):
        stored_description.read(newer)
