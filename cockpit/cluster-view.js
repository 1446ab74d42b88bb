// The view "Cluster": nodes, the loss of one, protection, pools, incidents.

import {actionButton} from "./action-dialog.js";
import * as actions from "./actions.js";
import {Answers} from "./answers.js";
import {query} from "./commands.js";
import {openReport} from "./dialog.js";
import {el, show, showList} from "./dom.js";
import {formatBytes, formatCount, formatMib, formatTime} from "./format.js";
import {labelOf, needsLook, renderPoints} from "./points.js";
import {whatIfCard} from "./what-if.js";
import {badge, button, card, controls, hint, meter, row, simpleTable, table} from "./widgets.js";

const NODE_COLUMNS = ["Node", "State", "Guests", "Memory", ""];

/** The report of an incident is written some minutes after it; for so long it is asked for each minute. */
const REPORTED_S = 900;

/** @param {NodeRoom} room */
function renderMemory({memory_mib: all, free_mib: free}) {
    if (!all || free === null) return "not known";
    const text = free < 0 ? `${formatMib(-free)} missing` : `${formatMib(free)} of ${formatMib(all)} free`;
    return meter(1 - free / all, free < 0 ? "bad" : "none", text);
}

/** @param {NodeRoom & {isFenced: boolean}} room */
function renderNode(room) {
    const {node, level, states, guests, isFenced} = room, isUnclean = states.includes("unclean");
    const isAway = isUnclean || states.includes("offline"), state = states.join(", ") || "online";
    const use = states.includes("standby") ? actions.undrain(node) : !isAway && actions.drain(node);
    return row(NODE_COLUMNS, [
        node, isFenced ? badge("bad", `${state}, fenced`) : badge(level, isUnclean ? "lost, not fenced" : state),
        isUnclean ? "not known" : String(guests), isAway ? "–" : renderMemory(room),
        controls(use && actionButton(use), !isAway && actionButton(actions.update(node))),
    ]);
}

/** @param {Pool[]} pools */
function renderPools(pools) {
    return simpleTable(["Pool", "State", "Used"], pools.map(({name, kind, level, disks, size, used_percent: used}) => [
        el("div", {}, name, el("small", {}, `${kind}, ${formatCount(disks, "disk")}`)),
        badge(level, level),
        used === null ? "not measured" : meter(used / 100, level, `${used.toFixed(0)} % of ${formatBytes(size)}`),
    ]), "No pool is set up, or none was measured yet.");
}

/** @param {Incident[]} incidents */
function renderIncidents(incidents) {
    return simpleTable(["What", "When"], incidents.map(({id, at, title, drill}) => [
        button(drill ? `Drill: ${title}` : title, () => openReport("Incident", ["incidents", id]), "link"),
        formatTime(at),
    ]), "No report is on this node. One is written a few minutes after an incident.");
}

function protectionCard() {
    const open = el("div"), summary = el("summary"), well = el("div"), folded = el("details", {}, summary, well);
    return {
        element: card("Protection", [], open, folded),
        /** @param {Status} status */
        update({points, unread}) {
            const others = points.filter(point => !needsLook(point));
            show(open, [points.filter(needsLook), unread], () => el(
                "div", {}, renderPoints(points.filter(needsLook)), ...unread.map(text => hint(`Ignored: ${text}`)),
            ));
            folded.hidden = !others.length;
            show(summary, others.map(labelOf), names => el(
                "span", {}, badge("well", "well"), ` ${names.join(", ")}`,
            ));
            show(well, others, renderPoints);
        },
    };
}

/** @returns {View} */
export function clusterView() {
    const answers = new Answers(), nodes = el("tbody"), pools = el("div");
    const whatIf = whatIfCard(answers), protection = protectionCard();
    const incidents = answers.add(() => query("incidents", "--limit", "5"));
    const lastUpdate = button("Last update", () => openReport("Last update", ["update", "status"]), "link");
    return {
        element: el(
            "div", {class: "cards"},
            card("Nodes", [lastUpdate, actionButton(actions.update(""))], table(NODE_COLUMNS, nodes)),
            whatIf.element, protection.element,
            el(
                "div", {class: "halves"}, card("Pools", [], pools),
                card("Last incidents", [incidents.age()], incidents.part(renderIncidents)),
            ),
        ),
        update(status, {at}) {
            const losses = status.losses ?? [], fenced = losses.filter(loss => loss.fenced_at && loss.level === "bad");
            const rooms = status.room.map(room => ({...room, isFenced: fenced.some(({node}) => node === room.node)}));
            showList(nodes, rooms, room => room.node, renderNode);
            show(pools, status.pools ?? [], renderPools);
            protection.update(status);
            whatIf.update(status);
            incidents.keptS = losses.some(loss => at - (loss.fenced_at ?? at) < REPORTED_S) ? 60 : 300;
        },
        stop: () => answers.stop(),
    };
}
