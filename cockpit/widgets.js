// The few parts of which all views are made.

import {el, fill} from "./dom.js";

/** @typedef {import("./dom.js").Child} Child */

/** @param {string} label @param {() => void} click @param {string} kind */
export function button(label, click, kind = "secondary") {
    return el("button", {type: "button", class: kind, click}, label);
}

/** @param {Child[]} buttons */
export function controls(...buttons) {
    return el("div", {class: "controls"}, ...buttons);
}

/** @param {string} title @param {Child[]} buttons @param {Child[]} content */
export function card(title, buttons, ...content) {
    const head = el("header", {}, el("h2", {}, title), controls(...buttons));
    return el("section", {class: "card", "aria-label": title}, head, ...content);
}

/** @param {string} level One of kvmha's: well, reduced, bad, unknown; or none. @param {string} text */
export function badge(level, text) {
    return el("span", {class: `badge ${level}`}, text);
}

/** @param {string} level @param {string} title @param {Child[]} content */
export function notice(level, title, ...content) {
    const role = level === "bad" ? "alert" : "status";
    return el("div", {class: `notice ${level}`, role}, el("strong", {}, title), ...content);
}

/** @param {string} text */
export function hint(text) {
    return el("p", {class: "hint"}, text);
}

/** @param {string} text */
export function busy(text) {
    return el("p", {class: "hint busy", role: "status"}, text);
}

/** @param {number} share From 0 to 1. @param {string} level @param {string} text */
export function meter(share, level, text) {
    const bar = el("div", {class: level});
    bar.style.width = `${100 * Math.min(Math.max(share, 0), 1)}%`;
    return el("div", {}, text, el("div", {class: "meter"}, bar));
}

/** @param {string[]} columns A column without a name has buttons. @param {HTMLElement} body */
export function table(columns, body) {
    const heads = columns.map(name => el("th", {scope: "col", "aria-label": !name && "Actions"}, name));
    return el("table", {}, el("thead", {}, el("tr", {}, ...heads)), body);
}

/**
 * On a telephone each cell has the name of its column beside it.
 * @param {string[]} columns
 * @param {Child[]} cells
 */
export function row(columns, cells) {
    return el("tr", {}, ...cells.map((cell, place) => place
        ? el("td", {"data-label": columns[place], class: !columns[place] && "buttons"}, cell)
        : el("th", {scope: "row"}, cell)));
}

/** @param {string[]} columns @param {Child[][]} rows @param {string} ifEmpty */
export function simpleTable(columns, rows, ifEmpty) {
    return rows.length ? table(columns, el("tbody", {}, ...rows.map(cells => row(columns, cells)))) : hint(ifEmpty);
}

/** @param {Record<string, Child>} values By their names; one that is empty is left out. */
export function facts(values) {
    const pairs = Object.entries(values).filter(([, value]) => value);
    return el("dl", {}, ...pairs.map(([name, value]) => el("div", {}, el("dt", {}, name), el("dd", {}, value))));
}

/**
 * Return a button that opens a list of further ones.
 * @param {string} label
 * @param {() => [string, () => void][]} listItems
 */
export function menu(label, listItems) {
    const list = el("div", {role: "menu", hidden: true});
    const toggle = el("button", {
        type: "button", class: "plain", "aria-label": label, "aria-haspopup": "menu", "aria-expanded": "false",
        click: () => setOpen(Boolean(list.hidden)),
    }, "⋮");
    /** @param {boolean} isOpen */
    function setOpen(isOpen) {
        list.hidden = !isOpen;
        toggle.setAttribute("aria-expanded", String(isOpen));
        if (!isOpen) return;
        fill(list, ...listItems().map(([text, act]) => el("button", {type: "button", role: "menuitem", click: () => {
            toggle.focus();
            setOpen(false);
            act();
        }}, text)));
        list.querySelector("button")?.focus();
    }
    /** @type {HTMLElement} */
    const element = el("div", {
        class: "menu",
        // Safari gives no focus to a button that is clicked.
        mousedown: event => list.hidden || event.preventDefault(),
        focusout: event => element.contains(event.relatedTarget) || setOpen(false),
        keydown: event => {
            if (list.hidden || !["Escape", "ArrowDown", "ArrowUp"].includes(event.key)) return;
            event.preventDefault();
            if (event.key === "ArrowDown") event.target.nextElementSibling?.focus();
            if (event.key === "ArrowUp") event.target.previousElementSibling?.focus();
            if (event.key !== "Escape") return;
            toggle.focus();
            setOpen(false);
        },
    }, toggle, list);
    return element;
}
