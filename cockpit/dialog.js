// A modal dialog; the browser keeps the focus in it, and closes it on Escape.

import {openCommand} from "./commands.js";
import {el, fill} from "./dom.js";
import {busy, button, notice} from "./widgets.js";

/** @param {string} title @param {import("./dom.js").Child[]} content */
export function openDialog(title, ...content) {
    const body = el("div", {class: "dialog-body"}, ...content);
    const lost = el("div", {class: "if-lost"}, notice("bad", "This page's node does not answer"));
    const dialog = el("dialog", {"aria-label": title}, el("h2", {}, title), lost, body);
    dialog.addEventListener("close", () => dialog.remove());
    document.body.append(dialog);
    dialog.showModal();
    return {dialog, body};
}

/**
 * Show what a command prints that changes nothing.
 * @param {string} title
 * @param {string[]} words
 */
export function openReport(title, words) {
    const lines = el("pre", {tabindex: "0", class: "output"}), state = el("div", {}, busy("Reading…"));
    const {dialog} = openDialog(title, lines, state, el("footer", {}, button("Close", () => dialog.close())));
    const channel = openCommand(["kvmha", ...words], {err: "out"});
    channel.control({command: "done"});
    channel.addEventListener("message", (_event, data) => lines.append(data));
    channel.addEventListener("close", (_event, end) => fill(state, end.problem && notice("bad", end.problem)));
    dialog.addEventListener("close", () => channel.close("terminated"));
}
