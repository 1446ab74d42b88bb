"""What pcs and ssh are told to make a cluster, and to change its times. The simulation has the whole way by ssh."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml
from kvmha.errors import UserError
from kvmha.features.apply import apply_plan, corosync_items, new_cluster, new_cluster_by_ssh
from kvmha.host import HOSTNAME
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib, crm_mon, pcs
from tests.unit.features.apply.scripted_node import node_after, node_without_cluster, render_wanted, run_verb
from tests.unit.tools.pacemaker.cib.test_difference import EXAMPLES, YAML

WITH_DEVICE = f"{YAML}quorum: {{device: {{host: 10.0.0.5}}}}\n"

JOINED = """<pacemaker-result><summary><current_dc with_quorum="true"/></summary>
<nodes><node name="n1" online="true"/><node name="n2" online="true"/></nodes></pacemaker-result>"""

AUTH = ["host auth"]
SETUP = ["cluster setup"]
DEVICE = ["quorum device"]
START = ["cluster enable", "cluster start"]


@pytest.fixture(autouse=True)
def password(monkeypatch):
    monkeypatch.setenv("HACLUSTER_PASSWORD", "x")


def node_with_pcs(wanted):
    host = node_without_cluster()
    host.commands.update({**dict.fromkeys(new_cluster.setup_argvs(wanted), ""), crm_mon.ARGV: JOINED})
    return host


def list_told(host):
    return [" ".join(argv[1:3]) for argv in host.ran if argv[0] == "pcs"]


@pytest.mark.parametrize(
    ("text", "found", "told"),
    [
        pytest.param(YAML, None, AUTH + SETUP + START, id="a pair"),
        pytest.param(YAML, YAML, AUTH + START, id="killed after its set-up"),
        pytest.param(WITH_DEVICE, None, AUTH + SETUP + DEVICE + START, id="a quorum device"),
        pytest.param(WITH_DEVICE, YAML, AUTH + DEVICE + START, id="killed before that was added"),
        pytest.param(WITH_DEVICE, WITH_DEVICE, AUTH + START, id="killed after that"),
    ],
)
def test_pcs_is_told_what_the_node_s_corosync_conf_leaves_to_do(text, found, told):
    host = node_with_pcs(render_wanted(text))
    if found:
        host.write(corosync_conf.PATH, render_wanted(found).corosync)
    new_cluster.set_up_cluster(host, render_wanted(text), print)
    assert list_told(host) == told


@pytest.mark.parametrize(
    ("message", "times"),
    [
        ("n2: Connection timeout, try setting higher timeout with --request-timeout option", 3),
        ("n2: The host seems to be in a cluster already", 1),
    ],
)
def test_pcs_is_asked_again_where_it_gave_a_busy_node_up(message, times):
    wanted = render_wanted()
    host = node_with_pcs(wanted)
    host.commands[new_cluster.cluster_setup_argv(wanted)] = (1, "", message)
    with pytest.raises(UserError, match=f"pcs cluster setup: {message}"):
        new_cluster.set_up_cluster(host, wanted, print)
    assert list_told(host) == AUTH + SETUP * times


def test_without_the_password_it_is_asked_for(monkeypatch):
    monkeypatch.delenv("HACLUSTER_PASSWORD")
    with pytest.raises(UserError, match="HACLUSTER_PASSWORD: not set"):
        new_cluster.set_up_cluster(node_without_cluster(), render_wanted(), print)


def test_a_host_that_is_no_node_makes_no_cluster_of_others():
    host = node_without_cluster()
    host.files[HOSTNAME] = b"desk\n"
    with pytest.raises(UserError, match=r"desk: not a node of the cluster \(run this on one of n1, n2\)"):
        new_cluster.set_up_cluster(host, render_wanted(), print)


def test_what_debian_leaves_behind_is_known(capsys):
    host = node_without_cluster()
    host.write(
        corosync_conf.PATH, "totem {\ncluster_name: debian\n}\nnodelist {\nnode {\nring0_addr: 127.0.0.1\n}\n}\n"
    )
    host.commands[cib.query_argv()] = apply_plan.EMPTY_CIB
    assert run_verb(host, "diff") == 2
    assert "remove it on every node, with pcs cluster destroy" in capsys.readouterr().err


@pytest.mark.parametrize("example", EXAMPLES)
def test_pcs_is_told_all_of_a_corosync_conf(example, checkout):
    text = (checkout / "cluster-templates" / example / "cluster.yaml").read_text()
    wanted = apply_plan.render_wanted(cluster_yaml.parse(text, example))
    argv = new_cluster.cluster_setup_argv(wanted)
    root = corosync_conf.parse(wanted.corosync)
    assert argv[:4] == ("pcs", "cluster", "setup", root.section("totem").value("cluster_name"))
    message = {word.partition("=")[2] for word in argv} | {*argv}
    left = {
        name
        for name, value in corosync_items.fields(root).items()
        if value not in message and not name.startswith("quorum") and not name.endswith(".nodeid")
    }
    assert left == set()
    assert bool(root.section("quorum").all("device")) == bool(new_cluster.quorum_device_argv(wanted)[4:-2])


def test_nodes_that_wait_for_sbd_start_together_and_are_given_the_time(mocker):
    """sbd waits until the others know that the node was fenced, which may take minutes (SBD_DELAY_START)."""
    host = node_without_cluster()
    run = mocker.patch.object(host, "run")
    in_parallel = mocker.spy(host, "call_in_parallel")
    wanted = render_wanted(f"{YAML}sbd: {{devices: [/dev/vdc], watchdog_timeout: 120}}\ntiming: {{patience: 5}}\n")
    new_cluster_by_ssh.start_nodes(host, wanted, ("n1", "n2"), print)
    starts = [call.kwargs["timeout"] for call in run.call_args_list if "systemctl start corosync" in call.args[-1]]
    assert (len(starts), len(in_parallel.call_args.args[0])) == (2, 2)
    # msgwait alone is twice the timeout of the watchdog.
    assert min(starts) > new_cluster_by_ssh.START_TIMEOUT_S * 5 + 240


LINK_TIME = {"link 0.knet_ping_timeout": "700"}


@pytest.mark.parametrize(("fields", "token"), [({"totem.token": "4000"}, "4000"), (LINK_TIME, "2000")])
def test_times_go_to_all_nodes_by_pcs_also_those_of_a_link_alone(fields, token):
    host = node_after()
    argv = ("pcs", "cluster", "config", "update", "totem", f"token={token}")
    sent = []
    host.commands[argv] = lambda: sent.append(corosync_items.fields(corosync_conf.read(host)))
    new_cluster.change_corosync(host, ("n1", "n2"), fields)
    assert [each["link 0.knet_ping_timeout"] == "700" for each in sent] == [fields == LINK_TIME]


def test_times_that_reached_no_other_node_are_still_to_do(mocker):
    host = node_after()
    before = host.read(corosync_conf.PATH)
    host.commands[pcs.totem_argv({"token": "2000"})] = (1, "", "no pcsd")
    mocker.patch.object(new_cluster_by_ssh, "change_fields", side_effect=UserError("no login"))
    with pytest.raises(UserError, match="no pcsd; no login"):
        new_cluster.change_corosync(host, ("n1", "n2"), LINK_TIME)
    assert host.read(corosync_conf.PATH) == before


def test_the_times_of_a_link_that_is_not_there_yet_wait_for_it():
    changes = {"link 0.knet_pong_count": "2", "link 1.knet_pong_count": "2", "node n1.ring1_addr": "10.0.1.1"}
    assert corosync_items.find_reloaded(changes) == {"link 0.knet_pong_count": "2"}
