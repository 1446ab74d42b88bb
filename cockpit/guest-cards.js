// A guest's disks, snapshots, backups and log: each card shows the answer of one command.

import {access} from "./access.js";
import {actionButton, actionMenu} from "./action-dialog.js";
import * as actions from "./actions.js";
import {query, run} from "./commands.js";
import {el} from "./dom.js";
import {openFiles} from "./files-dialog.js";
import {formatBytes, formatTime} from "./format.js";
import {button, card, controls, hint, simpleTable} from "./widgets.js";

/** @typedef {import("./answers.js").Answers} Answers */

const MOST_LINES = 300;

/** @param {Answers} answers @param {string} guest @param {() => Status} readStatus */
export function disksCard(answers, guest, readStatus) {
    const renderDisk = (/** @type {Disk} */ {target, source, size, pool, name, state, command}) => [
        el("div", {}, target || name, el("small", {}, source)), formatBytes(size), pool || "–",
        el("div", {}, state, command && el("small", {}, command)),
        target && controls(
            actionButton(actions.growDisk(guest, target)),
            actionMenu(`More for ${target}`, () => [actions.removeDisk(guest, target)]),
        ),
    ];
    const answer = answers.add(() => query("disk", "list", guest));
    const list = answer.part(
        disks => simpleTable(["Disk", "Size", "Pool", "State", ""], disks.map(renderDisk), "It has no disks."),
    );
    const add = actionButton(() => actions.addDisk(guest, readStatus()));
    return {answer, element: card("Disks", [answer.age(), add], list)};
}

/**
 * Return snapshots or backups, the newest first.
 * @param {string} noun
 * @param {Copy[]} copies
 * @param {(copy: Copy, time: string) => HTMLElement} renderControls
 */
function renderCopies(noun, copies, renderControls) {
    return simpleTable([noun, ""], [...copies].reverse().map(copy => {
        const {name, note, at, is_frozen: isFrozen, missing = []} = copy, time = formatTime(at);
        const remarks = [
            name && time, isFrozen ? "file systems frozen" : "as after a power cut",
            missing.length > 0 && `missing on ${missing.join(", ")}`,
        ].filter(Boolean);
        return [
            el("div", {}, name ? el("b", {}, name) : time, el("div", {}, note), el("small", {}, remarks.join(", "))),
            renderControls(copy, time),
        ];
    }), `It has no ${noun.toLowerCase()}s.`);
}

/** @param {Answers} answers @param {string} guest */
export function snapshotsCard(answers, guest) {
    const answer = answers.add(() => query("snapshot", "list", guest));
    const list = answer.part(copies => renderCopies("Snapshot", copies, (copy, time) => {
        const title = `the snapshot ${copy.name || `of ${time}`}`;
        return controls(
            actionButton(actions.restoreSnapshot(guest, copy, title)),
            actionMenu(`More for ${title}`, () => [actions.removeSnapshot(guest, copy.id, title)]),
        );
    }));
    return {answer, element: card("Snapshots", [answer.age(), actionButton(actions.snapshot(guest))], list)};
}

/** @param {Answers} answers @param {string} guest */
export function backupsCard(answers, guest) {
    const answer = answers.add(() => query("backup", "list", guest), 600);
    const list = answer.part(copies => renderCopies("Backup", copies, ({id}, time) => controls(
        access.isAdmin && button("Files", () => openFiles(guest, id.slice(0, 8), time)),
        actionMenu(`More for the backup of ${time}`, () => [
            actions.restoreBackup(guest, id.slice(0, 8), time), actions.restoreAsNew(guest, id.slice(0, 8), time),
        ]),
    )));
    return {answer, element: card("Backups", [answer.age(), actionButton(actions.backUp(guest))], list)};
}

/** @param {LogLine[]} lines */
function renderLog(lines) {
    if (!lines.length) return hint("Nothing was logged in this time.");
    const items = lines.map(({at, node, by, text}) => el(
        "li", {}, el("small", {}, `${formatTime(at)} ${node} ${by}`), el("span", {}, text),
    ));
    return el("ol", {class: "log", tabindex: "0", "aria-label": "The newest first"}, ...items);
}

/** @param {Answers} answers @param {string} guest */
export function logCard(answers, guest) {
    const spans = [["1h", "Last hour"], ["1d", "Last day"], ["7d", "Last week"]];
    const since = el(
        "select", {"aria-label": "Since", change: () => answer.replace()},
        ...spans.map(([value, text]) => el("option", {value}, text)),
    );
    const answer = answers.add(async () => {
        const {code, out, error} = await run(["kvmha", "log", "--guest", guest, "--since", since.value, "--json"]);
        // What follows the last newline is no whole line.
        const lines = out.split("\n").slice(-MOST_LINES - 1, -1).reverse().map(line => JSON.parse(line));
        return {value: code && (!lines.length || lines[0].refusal) ? null : lines, error};
    }, 600);
    return {answer, element: card("Log", [answer.age(), since], answer.part(renderLog))};
}
