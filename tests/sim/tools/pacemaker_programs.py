"""Pacemaker's programs. Those that only need a CIB are the real ones; those that need its daemons are played."""

from __future__ import annotations

import copy
import os
import re
import sys

from kvmha.tools.pacemaker import cib as product_cib
from kvmha.tools.pacemaker.cib.node_status import PROBE_ANSWERS
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools import elections, fencing_levels, real_pacemaker
from tests.sim.tools.cib import format_element, parse, remove, without_version
from tests.sim.tools.controller import format_time, time_options
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.executor import Action
from tests.sim.tools.pacemaker import ADMIN, Pacemaker

NOT_CONNECTED = 102
NO_SUCH = 105
TIMED_OUT = 124
INVALID = 78
OLD = 103


def connect(process, *, to_write=False):
    """Return the partition of the process's node. A change waits while corosync forms a new membership."""
    daemon = process.node.part(Pacemaker)
    corosync = process.node.part(Corosync)
    if to_write:
        process.world.wait_until(lambda: not corosync.is_busy())
    if not daemon.is_running:
        raise Exit(
            NOT_CONNECTED, f"{process.argv[0]}: Could not connect to the CIB: Transport endpoint is not connected"
        )
    return daemon.partition


def option(process, *names, default=None):
    """Return the value of an option, or ``default``."""
    for index, word in enumerate(process.argv):
        name, equals, value = word.partition("=")
        if name in names:
            return value if equals else process.argv[index + 1]
    return default


def _pass_on(answer):
    code, out, errors, _files = answer
    sys.stdout.write(out)
    sys.stderr.write(errors)
    return code


def _run_on_configuration(process):
    """Have the real program read or change the configuration."""
    reads = {"--query", "--get-parameter"} & set(process.argv)
    partition = connect(process, to_write=not reads)
    answer = real_pacemaker.ask(process.argv, without_version(partition.cib.text_on_disk))
    if real_pacemaker.CIB in answer[3]:
        root = partition.cib.root
        changed = parse(answer[3][real_pacemaker.CIB]).find("configuration")
        if format_element(changed) != format_element(root.find("configuration")):
            before = copy.deepcopy(root)
            root.replace(root.find("configuration"), changed)
            elections.answer_change(process, partition, before)
            partition.cib.touch(configuration=True)
            partition.configuration_changed()
    return _pass_on(answer)


@program("cibadmin")
def cibadmin(process):
    words = process.argv[1:]
    if words == ("--empty",):
        return _pass_on(real_pacemaker.ask(process.argv, ""))
    if words == ("--patch", "--xml-pipe"):
        return _patch(process)
    if words[0] == "--modify" and words[-1].startswith("<cib "):
        return _modify_root(process, parse(words[-1]))
    if words[0] != "--query":
        return _run_on_configuration(process)
    cib = connect(process).cib
    other = option(process, "--node")
    if other and other not in process.node.part(Corosync).members:
        process.world.sleep(30)
        raise Exit(TIMED_OUT, "Call cib_query failed (-62): Timer expired")
    if words == ("--query",):
        return cib.text
    if words[:2] == ("--query", "--no-children"):
        return cib.text.partition(">")[0] + "/>\n"
    found = cib.root.xpath(option(process, "--xpath") or f"//{option(process, '--scope')}")
    if len(found) > 1:
        return f"<xpath-query>\n{''.join(map(format_element, found))}</xpath-query>\n"
    if not found:
        raise Exit(NO_SUCH, "Call cib_query failed (-6): No such device or address")
    return format_element(found[0])


def _modify_root(process, attributes):
    """Change attributes of the root, which is no change of the configuration."""
    cib = connect(process, to_write=True).cib
    cib.root.attrib.update(attributes.attrib)
    cib.touch()
    process.world.changed()


@program("crm_diff")
def crm_diff(process):
    """Print a patch, which here is the version that it fits and the whole new CIB."""
    before, after = (process.node.files.read(option(process, name)).decode() for name in ("--original", "--new"))
    versions = (re.search(rf' {name}="(\d+)"', before)[1] for name in product_cib.VERSION_ATTRIBUTES)
    print(*versions, after, sep="\n")
    return 1


def _patch(process):
    *version, text = process.read_input().split("\n", 3)
    partition = connect(process, to_write=True)
    if tuple(map(int, version)) != partition.cib.version:
        raise Exit(OLD, "Call cib_apply_diff failed (-205): Update was older than existing configuration")
    root = product_cib.parse_tree(text)
    if not real_pacemaker.is_valid(root):
        raise Exit(INVALID, "Call cib_apply_diff failed (-203): Update does not conform to the configured schema")
    before = partition.cib.root
    partition.cib.replace(root)
    elections.answer_change(process, partition, before)
    partition.configuration_changed()


@program("crm_mon")
def crm_mon(process):
    partition = connect(process)
    code, out, _errors, _files = real_pacemaker.ask(process.argv, partition.cib.text_to_read)
    events = "".join(
        f'<fence_event action="{action}" target="{target}" client="{client}" origin="{target}" '
        f'status="{status}" delegate="{delegate}" completed="{format_time(at)}"/>'
        for target, action, delegate, at, client, status in reversed(partition.fencings)
    )
    sys.stdout.write(out.replace("  <status ", f"<fence_history>{events}</fence_history><status ") if events else out)
    return code


@program("crm_simulate", "crm_verify")
def read_given_cib(process):
    """Run the real program on the CIB of its standard input, and put the files that it saves on the node."""
    given = without_version(process.read_input())
    needs_var = (
        process.argv[0] == "crm_simulate" and "--xml-pipe" in process.argv and "CIB_shadow_dir" not in process.env
    )
    if needs_var and not process.node.files.get("/var").volume.free:
        raise Exit(74, "crm_simulate: Could not create '/var/lib/pacemaker/cib/shadow.1': Input/output error")
    saved = {os.path.basename(word): word for word in process.argv if word.endswith(".xml")}
    argv = tuple(os.path.basename(word) if word in saved.values() else word for word in process.argv)
    if argv[0] == "crm_simulate" and "--set-datetime" not in argv:
        argv += time_options(given, process.node.wall_clock())
    answer = (
        real_pacemaker.simulate(argv, given) if argv[0] == "crm_simulate" else real_pacemaker.ask(argv, "", given=given)
    )
    for name, path in saved.items():
        if name in answer[3]:
            process.node.files.put(path, answer[3][name])
    return _pass_on(answer)


@program("crm_attribute")
def crm_attribute(process):
    promoted = option(process, "--promotion")
    if not promoted and option(process, "--lifetime") != "reboot":
        return _run_on_configuration(process)
    name = f"master-{promoted}" if promoted else option(process, "--name")
    node = option(process, "--node", default=process.node.name)
    if "--query" not in process.argv:
        return connect(process, to_write=True).set_attribute(node, name, option(process, "--update"))
    value = connect(process).cib.attributes(node).get(name)
    if value is None:
        raise Exit(NO_SUCH, "crm_attribute: Error performing operation: No such device or address")
    return f"{value}\n"


@program("attrd_updater")
def attrd_updater(process):
    node = option(process, "--node", default=process.node.name)
    name = option(process, "--name")
    members = {each.node.name: each.private_attributes for each in connect(process).members}
    if "--query" in process.argv:
        chosen = members if "--all" in process.argv else {node: members.get(node, {})}
        if not any(name in values for values in members.values()):
            raise Exit(INVALID, f"attrd_updater: Could not query value of {name}: attribute does not exist")
        lines = (f'name="{name}" host="{host}" value="{values.get(name) or ""}"\n' for host, values in chosen.items())
        return "".join(lines)
    if "--private" not in process.argv:
        raise NotPlayed(process.argv)
    before = members[node].get(name)
    members[node][name] = option(process, "--update")
    return process.world.changed() if before != members[node][name] else None


@program("crm_resource")
def crm_resource(process):
    words = set(process.argv)
    resource = option(process, "--resource", "-r")
    if {"--utilization", "--ban", "--clear"} & words:
        return _run_on_configuration(process)
    if "--show-metadata" in words:
        return _call_agent(process, "", option(process, "--show-metadata").split(":"), "meta-data", {})
    if "--validate" in words:
        pairs = (value.split("=", 1) for name, value in zip(process.argv, process.argv[1:]) if name == "--option")
        agent = [option(process, name) for name in ("--class", "--provider", "--agent")]
        return _call_agent(process, "test", agent, "validate-all", dict(pairs))
    partition = connect(process, to_write=True)
    daemon = process.node.part(Pacemaker)
    if "--wait" in words:
        seconds = float(option(process, "--timeout").rstrip("s"))
        if not process.world.wait_until(lambda: not daemon.partition.controller.is_busy(), seconds):
            print("Pending actions:", *(f"\tAction {name}" for name in daemon.partition.controller.running), sep="\n")
            raise Exit(TIMED_OUT, "crm_resource: Error performing operation: Timer expired")
        return 0
    found = partition.cib.root.xpath(f"//resources//*[@id='{resource}']/descendant-or-self::primitive")
    if not found:
        raise Exit(NO_SUCH, f"crm_resource: Resource '{resource}' not found")
    forced = [word.removeprefix("--force-") for word in process.argv if word.startswith("--force-")]
    if forced:
        values = {pair.get("name"): pair.get("value") for pair in found[0].iterfind("instance_attributes/nvpair")}
        values["CRM_meta_timeout"] = str(int(option(process, "--timeout").rstrip("s")) * 1000)
        return _call_agent(
            process, resource, [found[0].get(key) for key in ("class", "provider", "type")], *forced, values
        )
    if not {"--refresh", "--cleanup"} & words:
        raise NotPlayed(process.argv)
    for member in partition.members:
        for name in (primitive.get("id") for primitive in found):
            is_chosen = option(process, "--node") in (None, member.node.name) and member.is_running
            if is_chosen and ("--refresh" in words or _has_failed(partition.cib.find_history(member.node.name, name))):
                member.forget(name)
    return 0


def _has_failed(history):
    failures = [] if history is None else history.xpath("lrm_rsc_op[contains(@id, '_last_failure_')]")
    probes = [entry for entry in failures if entry.get("operation_key").endswith("monitor_0")]
    return failures != [entry for entry in probes if int(entry.get("rc-code")) in PROBE_ANSWERS]


def _call_agent(process, resource, agent, task, values):
    action = Action(process.node.name, resource, dict(zip(("class", "provider", "type"), agent)), task, values)
    argv, env = action.command()
    return process.node.host.run_interactive(*argv, env=env)


@program("stonith_admin")
def stonith_admin(process):
    if "--metadata" in process.argv:
        return fencing_levels.read_metadata(option(process, "--agent"))
    partition = connect(process, to_write=True)
    results = []
    if option(process, "--confirm"):
        return partition.note_fencing(option(process, "--confirm"), "off", "a human", ADMIN)
    action = {"--reboot": "reboot", "--fence": "off", "--unfence": "on"}[process.argv[1]]
    name = process.argv[2]
    tag = option(process, "--tag")
    delay = int(option(process, "--delay", default="0"))
    partition.fence(name, action, results.append, delay=delay, client=f"(null).{tag}.1" if tag else ADMIN)
    process.world.wait_until(lambda: results, float(option(process, "--timeout")) + delay)
    return 0 if results == [True] else 1


@program("corosync-cpgtool")
def cpgtool(process):
    peers = process.node.part(Corosync).peers()
    return "crmd\n" if any(peer.node.part(Pacemaker).is_running for peer in peers) else ""


@program("crm_node")
def crm_node(process):
    if process.argv[1:] == ("--partition",):
        return "".join(f"{member.node.name} " for member in connect(process).members) + "\n"
    if process.argv[1:3] == ("--force", "--remove"):
        partition = connect(process)
        entries = "configuration/nodes/node[@uname=$name] | status/node_state[@uname=$name]"
        remove(partition.cib.root.xpath(entries, name=process.argv[3]))
        partition.cib.touch(configuration=True)
        return partition.configuration_changed()
    if process.argv[1:] != ("--name",):
        raise NotPlayed(process.argv)
    connect(process)
    return f"{process.node.name}\n"
