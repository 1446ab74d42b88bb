// The points of the status with their remedies, its causes, and the nodes that were lost.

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

/** @param {Pick<Point, "said" | "remedy" | "commands">} point */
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

/** @param {number | null} at @param {number} now */
function describeSince(at, now) {
    return at ? `${formatTime(at)} (${formatAge(Math.max(now - at, 0), 60)})` : "";
}

/** @param {Cause} cause @param {string} level @param {string} since */
function renderCause({said, effects, remedy, commands = []}, level, since) {
    return notice(
        level, said, since && el("span", {}, since), ...effects.map(effect => el("p", {}, `${effect}.`)),
        remedy && renderSentences({said: "", remedy, commands: commands.filter(({key}) => key === "remedy")}),
    );
}

/** @param {NodeLoss} loss @param {string} since @param {() => void} dismiss */
function renderLoss({level, said, fenced_at: fencedAt, outcome}, since, dismiss) {
    return notice(
        level, said, since && el("span", {}, since),
        level !== "bad" && el("div", {class: "controls"}, button("Dismiss", dismiss, "link")),
        outcome && el("p", {class: fencedAt ? "sentence" : ""}, `${outcome}.`),
    );
}

/** Return the place of what is broken, and of the nodes that are back. Those can be dismissed, in this browser. */
export function causeList() {
    const element = el("div", {class: "stack causes"});
    const keyOf = (/** @type {NodeLoss} */ {node}) => `${DISMISSED} ${node}`;
    /** @param {Status | null} status @param {number} now */
    function update(status, now) {
        const causes = status?.causes ?? [];
        const hosts = causes.filter(({part}) => part === "host").flatMap(({subjects}) => subjects);
        const lost = (status?.losses ?? []).filter(({level}) => level === "bad").map(({node}) => node);
        const losses = (status?.losses ?? []).filter(loss => loss.level === "bad"
            ? !hosts.includes(loss.node) : localStorage.getItem(keyOf(loss)) !== String(loss.fenced_at));
        const levelOf = (/** @type {Cause} */ {part, subjects}) => part === "host" && lost.includes(subjects[0])
            ? "bad" : status?.level ?? "";
        const items = [
            ...causes.map(cause => ({cause, level: levelOf(cause), since: describeSince(cause.since, now)})),
            ...losses.map(loss => ({loss, since: describeSince(loss.fenced_at, now)})),
        ];
        showList(element, items, item => "cause" in item ? item.cause.said : item.loss.node, item => "cause" in item
            ? renderCause(item.cause, item.level, item.since)
            : renderLoss(item.loss, item.since, () => {
                localStorage.setItem(keyOf(item.loss), String(item.loss.fenced_at));
                update(status, now);
            }));
    }
    return {element, update};
}
