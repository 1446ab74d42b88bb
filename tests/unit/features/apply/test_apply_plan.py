"""When the plan of an application is refused, by what Pacemaker's programs answer."""

from __future__ import annotations

from kvmha.features.apply import apply_plan, apply_steps
from kvmha.tools import ssh
from kvmha.tools.pacemaker import cib, crm_simulate, crm_verify
from kvmha.tools.pacemaker.cib import editor
from kvmha.tools.systemd import systemctl
from tests.unit.features.apply.scripted_node import NOTHING, RESTART, node_after, render_wanted
from tests.unit.tools.pacemaker.cib.test_difference import YAML


def why_refused(host, text, *, allows_restart=False):
    return apply_steps.why_refused(apply_plan.make_plan(host, render_wanted(text)), allows_restart=allows_restart)


def test_what_the_cluster_does_anyway_is_no_reason_to_refuse():
    host = node_after()
    text = YAML.replace("/etc/web1.xml", "/etc/new.xml")
    host.commands[crm_simulate.ARGV] = RESTART
    assert why_refused(host, text) is None
    host.commands[crm_simulate.ARGV] = iter((NOTHING, RESTART)).__next__
    assert "it would restart web1" in why_refused(host, text)


def test_what_pacemaker_would_not_take_is_refused():
    host = node_after()
    host.commands[crm_verify.ARGV] = (78, "", "error: no such thing")
    assert why_refused(host, YAML, allows_restart=True) == "Pacemaker refuses the result: error: no such thing"


def test_the_watchdog_is_not_relied_on_before_sbd_runs():
    """Pacemaker shuts down for good on every node that has stonith-watchdog-timeout and no sbd."""

    def run_sbd(root):
        editor.set_value(root, root.find("configuration/crm_config"), "cluster_property_set", "have-watchdog", "true")

    before = f"{YAML}quorum: {{device: {{host: 10.0.0.5}}}}\n"
    text = f"{before}sbd: {{watchdog_timeout: 15}}\n"
    message = "with stonith-watchdog-timeout=30s Pacemaker shuts down on every node"
    assert message in why_refused(node_after(before), text, allows_restart=True)
    host = node_after(before, edit=run_sbd)
    asking = systemctl.is_active_argv("sbd.service")
    host.commands[asking] = ""
    host.commands[ssh.argv("n2", *asking)] = (3, "", "")
    assert message in why_refused(host, text, allows_restart=True)
    host.commands[ssh.argv("n2", *asking)] = ""
    plan = apply_plan.make_plan(host, render_wanted(text))
    assert (plan.refused, cib.parse(plan.result).properties["stonith-watchdog-timeout"]) == ((), "30s")
