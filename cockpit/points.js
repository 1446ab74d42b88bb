// The points of the status with their remedies, and the nodes that are lost.

import {access} from "./access.js";
import {openAction} from "./action-dialog.js";
import {followRemedy} from "./actions.js";
import {openReport} from "./dialog.js";
import {el, showList} from "./dom.js";
import {formatAge, formatTime} from "./format.js";
import {badge, button, notice} from "./widgets.js";

const DISMISSED = "kvmha-dismissed-loss";

/**
 * Return a sentence in which each of these commands is a button.
 * @param {string} sentence
 * @param {RemedyCommand[]} commands
 */
function withButtons(sentence, commands) {
    // kvmha counts letters, not the units of UTF-16.
    const letters = [...sentence];
    let end = 0;
    const parts = commands.flatMap(command => {
        const {text, at, words, is_change: isChange} = command;
        const before = letters.slice(end, at).join("");
        end = at + [...text].length;
        const act = () => isChange ? openAction(followRemedy(command, sentence)) : openReport(text, words);
        return [before, access.isAdmin ? button(text, act, "run") : el("code", {}, text)];
    });
    return [...parts, letters.slice(end).join("")];
}

/** @param {Point} point */
function renderSentences({said, remedy, commands = []}) {
    const findIn = (/** @type {string} */ key) => commands.filter(command => command.key === key);
    return el(
        "div", {}, ...withButtons(said, findIn("said")),
        remedy && el("p", {class: "remedy"}, el("b", {}, "Remedy: "), ...withButtons(remedy, findIn("remedy"))),
    );
}

/**
 * Tell whether a point needs a look: unfinished work does, although it hinders no failover.
 * @param {Point} point
 */
export function needsLook({level, name}) {
    return level !== "well" || name === "unfinished";
}

/**
 * Return what kvmha status calls a point.
 * @param {Point} point
 */
export function labelOf({name}) {
    return name === "room" ? "capacity" : name;
}

/** @param {Point[]} points */
export function renderPoints(points) {
    const worstFirst = [...points].sort((one, other) => Number(other.level === "bad") - Number(one.level === "bad"));
    return el("ul", {class: "points"}, ...worstFirst.map(point => el(
        "li", {}, el("strong", {}, labelOf(point)),
        point.name === "unfinished" ? badge("none", "note") : badge(point.level, point.level), renderSentences(point),
    )));
}

/**
 * Return the points that are about a guest.
 * @param {Point[]} points
 * @param {string} guest
 */
export function findOwnPoints(points, guest) {
    return points.filter(point => (needsLook(point) || point.name === "commands") && point.guests?.includes(guest));
}

/** @param {Point} point */
export function renderNotice(point) {
    return notice(point.level === "well" ? "none" : point.level, labelOf(point), renderSentences(point));
}

/** Return the place of the lost nodes. That of a node which is back can be dismissed, in this browser. */
export function lossList() {
    const element = el("div", {class: "stack losses"});
    const keyOf = (/** @type {NodeLoss} */ {node}) => `${DISMISSED} ${node}`;
    /** @param {Status | null} status @param {number} now */
    function update(status, now) {
        const losses = (status?.losses ?? [])
            .filter(loss => loss.level === "bad" || localStorage.getItem(keyOf(loss)) !== String(loss.fenced_at))
            .map(loss => ({...loss, age: loss.fenced_at && formatAge(Math.max(now - loss.fenced_at, 0), 60)}));
        const point = status?.points.find(({name}) => name === "nodes");
        const remedy = point?.remedy ? {...point, said: ""} : null;
        showList(element, losses.map(loss => ({loss, remedy})), ({loss}) => loss.node, ({loss}) => notice(
            loss.level, loss.said,
            loss.fenced_at ? el("span", {}, `${formatTime(loss.fenced_at)} (${loss.age})`) : null,
            loss.level !== "bad" && el("div", {class: "controls"}, button("Dismiss", () => {
                localStorage.setItem(keyOf(loss), String(loss.fenced_at));
                update(status, now);
            }, "link")),
            loss.outcome && el("p", {class: loss.fenced_at ? "sentence" : ""}, `${loss.outcome}.`),
            loss.level === "bad" && remedy && renderSentences(remedy),
        ));
    }
    return {element, update};
}
