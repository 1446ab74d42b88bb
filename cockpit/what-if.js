// "What if this node is lost": the answer of kvmha whatif, drawn as nodes with their guests, and as a timeline.

import {query} from "./commands.js";
import {el, show} from "./dom.js";
import {formatCount} from "./format.js";
import {card, hint, notice} from "./widgets.js";

const NO_NODE = "No node is online.";

const MOST_GUESTS = 12, MOST_MOMENTS = 12, MOST_CAUTIONS = 20;

/** @type {Record<string, string>} */
const LEVELS = {error: "bad", warning: "reduced", note: "none"};

/** @param {HTMLElement[]} elements @param {number} most */
function firstOf(elements, most) {
    return elements.length > most ? [...elements.slice(0, most), hint(`and ${elements.length - most} more`)] : elements;
}

/** @param {string} kind @param {string} name @param {string} [text] */
function chip(kind, name, text) {
    return el("div", {class: `chip ${kind}`}, el("span", {}, name), text && el("small", {}, text));
}

/** @param {string} node @param {string} lost @param {Fate[]} fates */
function renderNode(node, lost, fates) {
    const leaving = fates.filter(fate => fate.before.includes(node) && !fate.after.includes(node));
    const there = fates.filter(fate => fate.after.includes(node));
    const chips = [
        ...leaving.filter(fate => !fate.after.length).map(fate => chip("bad", fate.name, fate.how)),
        ...leaving.filter(fate => fate.after.length).map(fate => chip("gone", fate.name, `→ ${fate.after.join(" ")}`)),
        ...there.filter(fate => fate.how !== "stays").map(({name, how, back, answers}) => {
            const time = answers ?? back, what = answers ? "answers" : "started";
            return chip("new", name, time ? `${what} after ${time.usual_s.toFixed(0)} s` : how);
        }),
        ...there.filter(fate => fate.how === "stays").map(fate => chip("", fate.name)),
    ];
    const title = el("h3", {}, node === lost ? `If ${node} is lost` : node);
    return el("div", {class: node === lost ? "box lost" : "box"}, title, ...firstOf(chips, MOST_GUESTS));
}

/** @param {Moment[]} moments */
function renderTimeline(moments) {
    const last = Math.max(1, ...moments.map(moment => moment.ends?.usual_s ?? 0));
    const rows = moments.map(({what, subject, node, begins, ends}) => {
        const bar = el("div", {class: what, hidden: !ends});
        const from = what === "lost" ? 0 : begins?.usual_s ?? 0;
        bar.style.marginLeft = `${99 * from / last}%`;
        bar.style.width = `${99 * ((ends?.usual_s ?? 0) - from) / last}%`;
        const text = what === "lost" ? `${subject} is missed` : `${what} ${subject}${node ? ` (${node})` : ""}`;
        return el(
            "div", {class: "moment"}, el("span", {}, text), el("div", {class: "track"}, bar),
            el("span", {}, ends ? `${ends.usual_s.toFixed(1)} s` : "never"),
        );
    });
    return el("div", {class: "timeline"}, ...firstOf(rows, MOST_MOMENTS));
}

/** @param {Prediction} prediction @param {string} lost @param {string[]} nodes */
function renderPrediction({alarming, phases: [{fates, moments, cautions}]}, lost, nodes) {
    const sorted = Object.keys(LEVELS).flatMap(severity => cautions.filter(caution => caution.severity === severity));
    const notices = sorted.map(({severity, subject, said}) => notice(LEVELS[severity], subject, el("span", {}, said)));
    const verdict = `Without ${lost}, ${alarming ? "not " : ""}everything would be recovered`;
    return el(
        "div", {class: "stack"},
        notice(alarming ? "bad" : "well", verdict),
        el("div", {class: "boxes"}, ...nodes.map(node => renderNode(node, lost, fates))),
        renderTimeline(moments),
        // Beside a real loss, they would be taken for what has happened.
        notices.length > 0 && el(
            "details", {}, el("summary", {}, alarming ? "Why" : formatCount(notices.length, "remark")),
            el("div", {class: "stack"}, ...firstOf(notices, MOST_CAUTIONS)),
        ),
    );
}

/**
 * At first the node with the most guests is lost. The scheduler is asked again when guests or nodes have changed.
 * @param {import("./answers.js").Answers} answers
 */
export function whatIfCard(answers) {
    let lost = "", online = /** @type {string[]} */ ([]);
    const choices = el("div");
    const answer = answers.add(async () => lost ? query("whatif", "kill", lost) : {value: null, error: NO_NODE}, 3600);
    const renderChoices = () => show(choices, {online, lost}, () => el(
        "div", {class: "toggles", role: "group", "aria-label": "The node that is lost"},
        ...online.map(node => el("button", {
            type: "button", "aria-pressed": String(node === lost), click: () => choose(node),
        }, node)),
    ));
    /** @param {string} node */
    function choose(node) {
        lost = node;
        renderChoices();
        answer.replace();
    }
    const drawing = answer.part(prediction => renderPrediction(prediction, lost, online));
    return {
        element: card("What if a node is lost?", [answer.age(), choices], drawing),
        /** @param {Status} status */
        update({room, guests, points}) {
            const there = room.filter(({states}) => !states.includes("offline") && !states.includes("unclean"));
            online = there.map(({node}) => node);
            const busiest = [...there].sort((one, other) => other.guests - one.guests)[0]?.node ?? "";
            renderChoices();
            if (!online.includes(lost) && lost !== busiest) choose(busiest);
            answer.follow([room, guests.map(guest => guest.nodes), points.map(point => point.level)]);
        },
    };
}
