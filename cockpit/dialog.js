// A modal dialog; the browser keeps the focus in it, and closes it on Escape.

import {run} from "./commands.js";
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
export async function openReport(title, words) {
    const text = el("div", {}, busy("Reading…"));
    const {dialog} = openDialog(title, text, el("footer", {}, button("Close", () => dialog.close())));
    const {out, error} = await run(["kvmha", ...words]);
    fill(text, el("pre", {tabindex: "0"}, out + error));
}
