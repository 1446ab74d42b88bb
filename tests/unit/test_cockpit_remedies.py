"""The page's buttons for remedies in a real browser. Cockpit is played: each command ends at once."""

from __future__ import annotations

import json
import shutil

import pytest

from kvmha.cli.monitoring import remedy_commands
from kvmha.features.guests import console_holder
from kvmha.remedy import advise, join
from tests import browser

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(browser.why_not() is not None, reason=str(browser.why_not())),
    pytest.mark.covers("cockpit/"),
]

PAGE = """<!DOCTYPE html><meta charset="utf-8"><title></title><body>
<script>
const commands = [];
let exitCode = 0;
const pause = () => new Promise(resolve => setTimeout(resolve, 50));
window.onerror = message => { document.title = JSON.stringify(message); };
window.cockpit = {
    channel({spawn}) {
        commands.push(spawn);
        const addEventListener = (name, call) => name === "close" && setTimeout(call, 0, {}, {"exit-status": exitCode});
        return {addEventListener, control() {}, close() {}};
    },
};
</script>
<script type="module">%s</script>"""

CLICK_ALL = """
import {access} from "./access.js";
import {renderPoints} from "./points.js";
access.isAdmin = true;
const list = document.body.appendChild(renderPoints(%s));
const buttons = {};
for (const button of list.querySelectorAll("button")) {
    commands.length = 0;
    button.click();
    await pause();
    document.querySelector("dialog[open] [type=submit]")?.click();
    await pause();
    document.querySelector("dialog[open]").close();
    const own = commands.filter(argv => argv.includes("kvmha"));
    buttons[button.textContent] = own.map(argv => argv.slice(argv.indexOf("kvmha") + 1).join(" "));
}
document.title = JSON.stringify({text: list.querySelector(".remedy").textContent, buttons});
"""

SHOW_CAUSES = """
import {access} from "./access.js";
import {causeList} from "./points.js";
access.isAdmin = true;
const {element, update} = causeList();
update(%s, 1400);
const read = selector => [...element.querySelectorAll(selector)].map(each => each.textContent);
document.title = JSON.stringify({
    titles: read("strong"), bad: read(".bad strong"), ages: read(".notice > span").map(text => text.slice(20)),
    lines: read(".notice > p"), buttons: read("button"),
});
"""

CONNECT = """
import {serialConsole} from "./serial.js";
const ends = [];
for (exitCode of %s) {
    serialConsole("web1").connect({closed: () => ends.push("closed"), taken: () => ends.push("taken")});
    await pause();
}
document.title = JSON.stringify({ends, start: commands[0].slice(0, 3)});
"""


@pytest.fixture
def run_script(tmp_path, checkout):
    def run(script, value):
        page = shutil.copytree(checkout / "cockpit", tmp_path / "page") / "test.html"
        page.write_text(PAGE % (script % json.dumps(value)))
        return browser.read_result(tmp_path, page, "--allow-file-access-from-files")

    return run


def test_only_whole_remedies_for_this_node_are_buttons_and_a_change_follows_its_dry_run(run_script):
    remedies = (
        "\N{FIRE} kvmha drain n1 has failed",
        advise("kvmha undrain n1", node="n1"),
        advise("kvmha fence prove", node="n2"),
        advise("kvmha disk grow web1 vda SIZE", blanks=["SIZE"]),
        advise("kvmha migrate web1 NODE", blanks=["NODE"]),
    )
    point = {"name": "nodes", "level": "bad", "said": "see " + advise("kvmha log"), "remedy": join("; ", remedies)}
    remedy_commands.add_commands({"points": [point]}, "n1")
    assert run_script(CLICK_ALL, [point]) == {
        "text": f"Remedy: {point['remedy']}",
        "buttons": {
            "kvmha log": ["log"],
            "kvmha undrain n1": ["undrain n1 --dry-run", "undrain n1"],
            "kvmha migrate web1 NODE": ["migrate web1 --dry-run", "migrate web1"],
        },
    }


def test_the_page_begins_with_the_causes_and_names_a_lost_node_once(run_script):
    host = {
        "part": "host",
        "subjects": ["n1"],
        "said": "n1 is offline",
        "since": 1000,
        "effects": ["web1 waits"],
    }
    drained = {"part": "host", "subjects": ["n3"], "said": "n3 is in standby", "since": None, "effects": []}
    causes = [{**host, "remedy": "bring n1 back"}, {**drained, "remedy": advise("kvmha undrain n3")}]
    losses = [
        {"node": node, "level": level, "said": f"{node} was fenced", "fenced_at": 1000, "outcome": ""}
        for node, level in (("n1", "bad"), ("n2", "reduced"))
    ]
    status = {"level": "reduced", "points": [], "causes": causes, "losses": losses}
    remedy_commands.add_commands(status, "n2")
    assert run_script(SHOW_CAUSES, status) == {
        "titles": ["n1 is offline", "n3 is in standby", "n2 was fenced"],
        "bad": ["n1 is offline"],
        "ages": ["(6 minutes ago)"] * 2,
        "lines": ["web1 waits."],
        "buttons": ["kvmha undrain n3", "Dismiss"],
    }


def test_a_taken_console_is_known_by_its_exit_code(run_script):
    assert run_script(CONNECT, [2, console_holder.TAKEN_CODE]) == {
        "ends": ["closed", "taken"],
        "start": ["env", f"{console_holder.REPORT_TAKEN}=1", "kvmha"],
    }
