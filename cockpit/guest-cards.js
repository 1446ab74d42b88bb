// A guest's disks, snapshots, backups and log: each card shows the answer of one command.

import {access} from "./access.js";
import {actionButton, actionMenu, openAction} from "./action-dialog.js";
import * as actions from "./actions.js";
import {query, run} from "./commands.js";
import {el} from "./dom.js";
import {openFiles} from "./files-dialog.js";
import {formatBytes, formatTime} from "./format.js";
import {answerPart, button, card, hint, simpleTable} from "./widgets.js";

const MOST_LINES = 300;

/** @param {import("./dom.js").Child[]} buttons */
const controls = (...buttons) => el("div", {class: "controls"}, ...buttons);

/** @param {string} guest @param {() => Status} readStatus */
export function disksCard(guest, readStatus) {
    const renderDisk = (/** @type {Disk} */ {target, source, size, pool, name, state, command}) => [
        el("div", {}, target || name, el("small", {}, source)), formatBytes(size), pool || "–",
        el("div", {}, state, command && el("small", {}, command)),
        target && controls(
            actionButton(actions.growDisk(guest, target)),
            actionMenu(`More for ${target}`, () => [actions.removeDisk(guest, target)]),
        ),
    ];
    const {element, reload} = answerPart(
        () => query("disk", "list", guest),
        disks => simpleTable(["Disk", "Size", "Pool", "State", ""], disks.map(renderDisk), "It has no disks."),
    );
    const add = access.isAdmin && button("Add disk", () => openAction(actions.addDisk(guest, readStatus())));
    return {element: card("Disks", [add], element), reload};
}

/**
 * Return snapshots or backups, the newest first.
 * @param {Copy[]} copies
 * @param {(id: string, time: string) => HTMLElement} renderControls
 * @param {string} ifEmpty
 */
function renderCopies(copies, renderControls, ifEmpty) {
    return simpleTable(["Made at", ""], [...copies].reverse().map(({id, at, is_frozen: isFrozen}) => [
        el("div", {}, formatTime(at), el("small", {}, isFrozen ? "file systems frozen" : "as after a power cut")),
        renderControls(id, formatTime(at)),
    ]), ifEmpty);
}

/** @param {string} guest */
export function snapshotsCard(guest) {
    const {element, reload} = answerPart(() => query("snapshot", "list", guest), copies => renderCopies(
        copies,
        (id, time) => controls(
            actionButton(actions.restoreSnapshot(guest, id, time)),
            actionMenu(`More for the snapshot of ${time}`, () => [actions.removeSnapshot(guest, id, time)]),
        ),
        "It has no snapshots.",
    ));
    return {element: card("Snapshots", [actionButton(actions.snapshot(guest))], element), reload};
}

/** @param {string} guest */
export function backupsCard(guest) {
    const {element, reload} = answerPart(() => query("backup", "list", guest), copies => renderCopies(
        copies,
        (id, time) => controls(
            access.isAdmin && button("Files", () => openFiles(guest, id.slice(0, 8), time)),
            actionMenu(`More for the backup of ${time}`, () => [
                actions.restoreBackup(guest, id.slice(0, 8), time), actions.restoreAsNew(guest, id.slice(0, 8), time),
            ]),
        ),
        "It has no backups.",
    ));
    return {element: card("Backups", [actionButton(actions.backUp(guest))], element), reload};
}

/** @param {LogLine[]} lines */
function renderLog(lines) {
    if (!lines.length) return hint("Nothing was logged in this time.");
    const items = lines.map(({at, node, by, text}) => el(
        "li", {}, el("small", {}, `${formatTime(at)} ${node} ${by}`), el("span", {}, text),
    ));
    return el("ol", {class: "log", tabindex: "0", "aria-label": "The newest first"}, ...items);
}

/** @param {string} guest */
export function logCard(guest) {
    const spans = [["1h", "Last hour"], ["1d", "Last day"], ["7d", "Last week"]];
    const since = el(
        "select", {"aria-label": "Since", change: () => replace()},
        ...spans.map(([value, text]) => el("option", {value}, text)),
    );
    const {element, reload, replace} = answerPart(async () => {
        const {code, out, error} = await run(["kvmha", "log", "--guest", guest, "--since", since.value, "--json"]);
        // What follows the last newline is no whole line.
        const lines = out.split("\n").slice(-MOST_LINES - 1, -1).reverse().map(line => JSON.parse(line));
        return {value: code && !lines.length ? null : lines, error};
    }, renderLog);
    return {element: card("Log", [since, button("Read again", replace)], element), reload};
}
