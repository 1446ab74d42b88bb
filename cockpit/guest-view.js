// The view of one guest.

import {access, describeLimit} from "./access.js";
import {actionButton} from "./action-dialog.js";
import {resize} from "./actions.js";
import {query} from "./commands.js";
import {consoleCard} from "./console.js";
import {el, fill, show} from "./dom.js";
import {formatMib} from "./format.js";
import {graphsCard} from "./graphs.js";
import {backupsCard, disksCard, logCard, snapshotsCard} from "./guest-cards.js";
import {listGuests, renderBackup, renderControls, renderRecovery, renderState} from "./guest-facts.js";
import {jobEvents} from "./jobs.js";
import {answerPart, card, hint, notice} from "./widgets.js";

/** @param {import("./guest-facts.js").GuestFacts & {memory: number | null, cpus: number | null}} guest */
function renderFacts(guest) {
    const facts = {
        Node: guest.nodes.join(", ") || "–", Memory: formatMib(guest.memory), Processors: String(guest.cpus ?? "–"),
        "Recovery time": renderRecovery(guest), "Last backup": renderBackup(guest),
    };
    const pairs = Object.entries(facts).map(([name, value]) => el("div", {}, el("dt", {}, name), el("dd", {}, value)));
    return el("dl", {}, ...pairs);
}

/**
 * Return what is wrong with a guest: the points that name it, or else its remark.
 * @param {Status} status
 * @param {import("./guest-facts.js").GuestFacts} guest
 */
function listWarnings({points}, {name, remark}) {
    const own = points.filter(({level, said}) => level !== "well" && said.split(/[\s,:;()]+/).includes(name));
    const lines = own.map(({level, said, remedy}) => ({level, text: remedy ? `${said}. Remedy: ${remedy}` : said}));
    const isSaid = !remark || lines.some(({text}) => text.includes(remark));
    return isSaid ? lines : [{level: "reduced", text: remark}, ...lines];
}

/**
 * Return what a watcher has in the place of a card.
 * @param {string} title
 * @param {string} what
 */
function withheld(title, what) {
    return {element: card(title, [], hint(describeLimit(what))), offer() {}, update() {}, leave() {}, reload() {}};
}

/**
 * Return what only root can read: it reaches libvirt, other nodes and the repository.
 * @param {string} name
 * @param {() => Status} readStatus
 */
function rootParts(name, readStatus) {
    const screen = access.isAdmin ? consoleCard(name) : withheld("Console", "consoles"), graphs = graphsCard(name);
    const details = answerPart(() => query("guest", "show", name), (/** @type {GuestDetails} */ guest) => {
        screen.offer(guest.consoles);
        return el("div", {class: "stack"}, ...guest.waiting.map(change => notice("none", change)));
    });
    const log = access.isAdmin ? logCard(name) : withheld("Log", "logs, which can hold secrets,");
    const cards = [disksCard(name, readStatus), snapshotsCard(name), backupsCard(name), log];
    let last = "", isStopped = false;
    // One command after the other, the most wanted first.
    async function reload() {
        for (const part of [details, ...cards]) if (!isStopped) await part.reload();
    }
    jobEvents.addEventListener("end", reload);
    reload();
    return {
        screen, graphs, details, cards,
        /** @param {import("./guest-facts.js").GuestFacts} guest */
        update({nodes, state}) {
            const place = state === "lost" ? "" : nodes.join(" ");
            screen.update(place);
            graphs.update(place);
            if (last && last !== `${state} ${place}`) details.reload();
            last = `${state} ${place}`;
        },
        stop() {
            isStopped = true;
            jobEvents.removeEventListener("end", reload);
            screen.leave();
            graphs.update("");
        },
    };
}

/** @param {Status} status @param {string} name @returns {View} */
export function guestView(status, name) {
    const head = el("div"), warnings = el("div"), facts = el("div"), element = el("div", {class: "cards"});
    const parts = access.mayRead ? rootParts(name, () => status) : null;
    const overview = card("Overview", [actionButton(resize(name))], warnings, facts, parts?.details.element);
    const [disks, snapshots, backups, log] = parts?.cards.map(part => part.element) ?? [];
    fill(element, head, ...parts ? [
        el("div", {class: "beside"}, parts.screen.element, overview), parts.graphs.element, disks,
        el("div", {class: "halves"}, snapshots, backups), log,
    ] : [overview]);
    return {
        element,
        update(now) {
            status = now;
            const guest = listGuests(status).find(each => each.name === name);
            const size = status.resources.find(resource => resource.name === name);
            if (!guest) return;
            show(head, [guest.state, guest.nodes], () => el(
                "div", {class: "title"}, el("h2", {}, name), renderState(guest), renderControls(guest, () => status),
            ));
            show(warnings, listWarnings(status, guest), lines => el(
                "div", {class: "stack"}, ...lines.map(({level, text}) => notice(level, text)),
            ));
            show(facts, {...guest, memory: size?.memory_mib ?? null, cpus: size?.cpus ?? null}, renderFacts);
            parts?.update(guest);
        },
        stop: () => parts?.stop(),
    };
}
