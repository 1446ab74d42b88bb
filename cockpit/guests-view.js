// The view "Guests": those of all nodes.

import {access} from "./access.js";
import {actionButton} from "./action-dialog.js";
import {watch} from "./commands.js";
import {el, fill, showList} from "./dom.js";
import {formatBytes, formatCount, formatMib} from "./format.js";
import {listGuests, renderBackup, renderControls, renderNodes, renderRecovery, renderState} from "./guest-facts.js";
import {createGuest} from "./new-guest.js";
import {card, meter, row, table} from "./widgets.js";

const COLUMNS = ["Name", "State", "Node", "Processor", "Memory", "Recovery time", "Last backup", ""];

/** A guest whose load has not come for so long has none. */
const LOAD_MS = 10000;

let searched = "";

/** Return the cells of each guest's load, which change without their rows. */
function watchLoads() {
    /** @type {Map<string, {cpu: HTMLElement, memory: HTMLElement, timer: number}>} */
    const cells = new Map();
    /** @param {string} guest */
    function cellsOf(guest) {
        const own = cells.get(guest) ?? {cpu: el("div", {class: "cpu"}, "–"), memory: el("small"), timer: 0};
        cells.set(guest, own);
        return own;
    }
    /** @param {string} guest @param {number | null} percent @param {number | null} bytes */
    function showLoad(guest, percent, bytes) {
        const own = cellsOf(guest);
        window.clearTimeout(own.timer);
        fill(own.cpu, percent === null ? "–" : meter(percent / 100, "none", `${percent.toFixed(0)} %`));
        fill(own.memory, bytes !== null && `${formatBytes(bytes)} on node`);
        if (percent !== null || bytes !== null) own.timer = window.setTimeout(showLoad, LOAD_MS, guest, null, null);
    }
    const onLoad = (/** @type {any} */ load) => showLoad(load.guest, load.cpu_percent, load.resident_bytes);
    return {cellsOf, stop: access.mayRead ? watch(["guest", "load"], onLoad, () => {}) : () => {}};
}

/** @param {Status} status @returns {View} */
export function guestsView(status) {
    const rows = el("tbody"), count = el("span", {class: "hint", role: "status"}), list = table(COLUMNS, rows);
    const search = el("input", {
        type: "search", value: searched, placeholder: "Name, state or node", "aria-label": "Search", input: filter,
    });
    const empty = el(
        "p", {}, "No guests yet. A guest is made from an installer or a cloud image, which you add under ",
        el("a", {href: "#/images"}, "Images"), ".",
    );
    const create = actionButton(() => createGuest(status), "primary"), loads = watchLoads();
    let guests = /** @type {import("./guest-facts.js").GuestFacts[]} */ ([]);

    // Rows are hidden and not made again: hundreds of them follow each key.
    function filter() {
        searched = search.value;
        const words = searched.toLowerCase().split(/\s+/);
        const found = guests.filter(({name, state, nodes}, place) => {
            const text = [name, state, ...nodes].join(" ").toLowerCase();
            return !rows.children[place].toggleAttribute("hidden", !words.every(word => text.includes(word)));
        }).length;
        count.textContent = (found < guests.length ? `${found} of ` : "") + formatCount(guests.length, "guest");
    }

    return {
        element: el("div", {class: "cards"}, card("Guests", [count, search, create], list, empty)),
        update(now) {
            [status, guests] = [now, listGuests(now)];
            [list.hidden, empty.hidden] = [!guests.length, guests.length > 0];
            showList(rows, guests, guest => guest.name, guest => {
                const load = guest.nodes.length && !guest.isLost ? loads.cellsOf(guest.name) : null;
                return row(COLUMNS, [
                    el("a", {href: `#/guests/${encodeURIComponent(guest.name)}`}, guest.name), renderState(guest),
                    renderNodes(guest), load?.cpu ?? "–", el("div", {}, formatMib(guest.memory), load?.memory),
                    renderRecovery(guest), renderBackup(guest), renderControls(guest, () => status),
                ]);
            });
            filter();
        },
        stop: loads.stop,
    };
}
