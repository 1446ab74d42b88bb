// The view "Cluster": protection, nodes, pools, incidents.

import {actionButton} from "./action-dialog.js";
import * as actions from "./actions.js";
import {query} from "./commands.js";
import {openReport} from "./dialog.js";
import {el, show, showList} from "./dom.js";
import {formatBytes, formatCount, formatMib, formatTime} from "./format.js";
import {whatIfCard} from "./what-if.js";
import {answerPart, badge, button, card, hint, meter, row, simpleTable, table} from "./widgets.js";

const INCIDENTS_MS = 5 * 60 * 1000;

const NODE_COLUMNS = ["Node", "State", "Guests", "Memory", ""];

/** @param {Point[]} points */
export function renderPoints(points) {
    return el("ul", {class: "points"}, ...points.map(({name, level, said, remedy}) => el(
        "li", {}, el("strong", {}, name), badge(level, level),
        el("div", {}, said, remedy && el("p", {class: "remedy"}, el("b", {}, "Remedy: "), remedy)),
    )));
}

/** @param {NodeRoom} room */
function renderNode({node, level, states, guests, memory_mib: all, free_mib: free}) {
    let memory = /** @type {import("./dom.js").Child} */ ("not known");
    if (all && free !== null) {
        const text = free < 0 ? `${formatMib(-free)} missing` : `${formatMib(free)} of ${formatMib(all)} free`;
        memory = meter(1 - free / all, free < 0 ? "bad" : "none", text);
    }
    const use = states.includes("standby") ? actions.undrain(node) : actions.drain(node);
    return row(NODE_COLUMNS, [
        node, badge(level, states.join(", ") || "online"), String(guests), memory,
        el("div", {class: "controls"}, actionButton(use), actionButton(actions.update(node))),
    ]);
}

/** @param {Pool[]} pools */
function renderPools(pools) {
    return simpleTable(["Pool", "State", "Used"], pools.map(({name, kind, level, disks, size, used_percent: used}) => [
        el("div", {}, name, el("small", {}, `${kind}, ${formatCount(disks, "disk")}`)),
        badge(level, level),
        used === null ? "not measured" : meter(used / 100, level, `${used.toFixed(0)} % of ${formatBytes(size)}`),
    ]), "No pools are set up.");
}

/** @param {Incident[]} incidents */
function renderIncidents(incidents) {
    return simpleTable(["What", "When"], incidents.map(({id, at, title, drill}) => [
        button(drill ? `Drill: ${title}` : title, () => openReport("Incident", ["incidents", id]), "link"),
        formatTime(at),
    ]), "No incident is recorded on this node.");
}

/** @returns {View} */
export function clusterView() {
    const points = el("div"), nodes = el("tbody"), pools = el("div"), whatIf = whatIfCard();
    const incidents = answerPart(() => query("incidents", "--limit", "5"), renderIncidents);
    const timer = window.setInterval(incidents.reload, INCIDENTS_MS);
    const lastUpdate = button("Last update", () => openReport("Last update", ["update", "status"]), "link");
    incidents.reload();
    return {
        element: el(
            "div", {class: "cards"},
            card("Protection", [], points),
            card("Nodes", [lastUpdate, actionButton(actions.update(""))], table(NODE_COLUMNS, nodes)),
            whatIf.element,
            el("div", {class: "halves"}, card("Pools", [], pools), card("Last incidents", [], incidents.element)),
        ),
        update(status) {
            show(points, {all: status.points, unread: status.unread}, ({all, unread}) => el(
                "div", {}, renderPoints(all), ...unread.map(problem => hint(`Ignored: ${problem}`)),
            ));
            showList(nodes, status.room, room => room.node, renderNode);
            show(pools, status.pools ?? [], renderPools);
            whatIf.update(status);
        },
        stop: () => window.clearInterval(timer),
    };
}
