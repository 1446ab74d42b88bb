// The view "Guests": those of all nodes.

import {access} from "./access.js";
import {openAction} from "./action-dialog.js";
import {createGuest} from "./actions.js";
import {el, showList} from "./dom.js";
import {formatCount} from "./format.js";
import {listGuests, renderBackup, renderControls, renderRecovery, renderState} from "./guest-facts.js";
import {button, card, row, table} from "./widgets.js";

const COLUMNS = ["Name", "State", "Node", "Recovery time", "Last backup", ""];

let searched = "";

/** @param {Status} status @returns {View} */
export function guestsView(status) {
    const rows = el("tbody"), count = el("span", {class: "hint", role: "status"});
    const search = el("input", {
        type: "search", value: searched, placeholder: "Name, state or node", "aria-label": "Search", input: filter,
    });
    const create = access.isAdmin && button("New guest", () => openAction(createGuest(status)), "primary");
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
        element: el("div", {class: "cards"}, card("Guests", [count, search, create], table(COLUMNS, rows))),
        update(now) {
            [status, guests] = [now, listGuests(now)];
            showList(rows, guests, guest => guest.name, guest => row(COLUMNS, [
                el("a", {href: `#/guests/${encodeURIComponent(guest.name)}`}, guest.name), renderState(guest),
                guest.nodes.join(", ") || "–", renderRecovery(guest), renderBackup(guest),
                renderControls(guest, () => status),
            ]));
            filter();
        },
        stop() {},
    };
}
