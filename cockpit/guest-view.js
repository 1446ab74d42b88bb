// The view of one guest.

import {access, describeLimit} from "./access.js";
import {actionButton} from "./action-dialog.js";
import {resize} from "./actions.js";
import {Answers} from "./answers.js";
import {query} from "./commands.js";
import {consoleCard} from "./console.js";
import {drivesCard, fieldsCard, limitsCard, networkCard, renderMachine} from "./device-cards.js";
import {el, fill, show} from "./dom.js";
import {formatMib} from "./format.js";
import {graphsCard} from "./graphs.js";
import {backupsCard, disksCard, logCard, snapshotsCard} from "./guest-cards.js";
import {listGuests, renderBackup, renderControls, renderNodes, renderRecovery, renderState} from "./guest-facts.js";
import {findOwnPoints, renderNotice} from "./points.js";
import {tasksCard} from "./tasks.js";
import {card, facts, hint, notice} from "./widgets.js";

/** @typedef {import("./guest-facts.js").GuestFacts} GuestFacts */

/** @param {GuestFacts} guest */
function renderFacts(guest) {
    return facts({
        Node: renderNodes(guest), Memory: formatMib(guest.memory), Processors: String(guest.cpus ?? "–"),
        "Recovery time": renderRecovery(guest), "Last backup": renderBackup(guest),
    });
}

/** @param {{points: Point[], remark: string}} warnings The remark counts where no point has it. */
function renderWarnings({points, remark}) {
    const isSaid = !remark || points.some(({said}) => said.includes(remark));
    return el("div", {class: "stack own"}, !isSaid && notice("reduced", remark), ...points.map(renderNotice));
}

/**
 * Return what a watcher has in the place of a card.
 * @param {string} title
 * @param {string} what
 */
function withheld(title, what) {
    return {element: card(title, [], hint(describeLimit(what))), answer: null, offer() {}, update() {}, leave() {}};
}

/**
 * Return what only root can read: it reaches libvirt, other nodes and the repository.
 * @param {string} name
 * @param {() => Status} readStatus
 * @param {HTMLElement} overview The card that gets the facts of the machine.
 */
function rootParts(name, readStatus, overview) {
    const screen = access.isAdmin ? consoleCard(name) : withheld("Console", "consoles"), graphs = graphsCard(name);
    const answers = new Answers(), waiting = el("div", {class: "stack"});
    // A guest gets its addresses without a word to the cluster.
    const details = answers.add(() => query("guest", "show", name), 60);
    overview.append(details.part((/** @type {GuestDetails} */ guest) => {
        const lines = guest.waiting.map(change => el("p", {}, change));
        fill(waiting, lines.length > 0 && notice("none", "Waits for the next start", ...lines));
        screen.offer(guest.consoles);
        return renderMachine(guest);
    }));
    const disks = disksCard(answers, name, readStatus), snapshots = snapshotsCard(answers, name);
    const backups = backupsCard(answers, name), tasks = tasksCard(answers, "--guest", name, "--limit", "8");
    const log = access.isAdmin ? logCard(answers, name) : withheld("Log", "logs, which can hold secrets,");
    return {
        elements: [
            waiting, el("div", {class: "beside"}, screen.element, overview), graphs.element,
            networkCard(name, details), disks.element, limitsCard(details),
            el("div", {class: "halves"}, drivesCard(name, details), fieldsCard(details, readStatus)),
            el("div", {class: "halves"}, snapshots.element, backups.element), tasks.element, log.element,
        ],
        /** @param {GuestFacts} guest @param {number} change */
        update({nodes, state, isLost, backupAt}, change) {
            const place = isLost ? "" : nodes.join(" ");
            const absence = isLost ? `It may still run on ${nodes.join(", ")}, which is lost` : "It does not run";
            screen.update(place, absence);
            graphs.update(place, absence);
            for (const answer of [details, tasks.answer]) answer.follow([change, state, place]);
            for (const {answer} of [disks, snapshots]) answer.follow([change, isLost]);
            backups.answer.follow(backupAt);
            log.answer?.follow([state, place]);
        },
        stop() {
            answers.stop();
            screen.leave();
            graphs.update("", "");
        },
    };
}

/** @param {Status} status @param {string} name @returns {View} */
export function guestView(status, name) {
    const head = el("div"), warnings = el("div", {class: "warnings"}), own = el("div");
    const overview = card("Overview", [actionButton(resize(name))], own);
    const parts = access.mayRead ? rootParts(name, () => status, overview) : null;
    return {
        element: el("div", {class: "cards"}, head, warnings, ...parts?.elements ?? [overview]),
        update(now, {change}) {
            status = now;
            const guest = listGuests(status).find(each => each.name === name);
            if (!guest) return;
            const points = findOwnPoints(status.points, name);
            show(head, [guest.state, guest.nodes], () => el(
                "div", {class: "title"}, el("h2", {}, name), renderState(guest), renderControls(guest, () => status),
            ));
            warnings.hidden = !points.length && !guest.remark;
            show(warnings, {points, remark: guest.remark}, renderWarnings);
            show(own, guest, renderFacts);
            parts?.update(guest, change);
        },
        stop: () => parts?.stop(),
    };
}
