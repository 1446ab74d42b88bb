// The files of a guest in one of its backups. One command answers for as long as the dialog is open, and a file comes
// into the browser in pieces: no copy lies on the node.

import {converse} from "./commands.js";
import {openDialog} from "./dialog.js";
import {el, fill} from "./dom.js";
import {formatBytes, formatTime} from "./format.js";
import {busy, button, hint, meter, notice, simpleTable} from "./widgets.js";

/** @typedef {(request?: object) => Promise<any>} Ask */

/** @param {string} name @param {Blob[]} pieces */
function save(name, pieces) {
    const address = URL.createObjectURL(new Blob(pieces, {type: "application/octet-stream"}));
    el("a", {href: address, download: name}).click();
    window.setTimeout(() => URL.revokeObjectURL(address), 60000);
}

/** @param {string} base64 */
function decode(base64) {
    const text = window.atob(base64), bytes = new Uint8Array(text.length);
    for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
    return new Blob([bytes]);
}

/**
 * Give a file to the browser once it is whole.
 * @param {Ask} ask
 * @param {string} path
 * @param {FileEntry} entry
 * @param {HTMLElement} place For the progress; the download ends when that is removed.
 */
async function download(ask, path, {name, size}, place) {
    const pieces = [], progress = el("div"), cancel = button("Cancel", () => place.remove(), "link");
    fill(place, notice("none", name, progress, cancel));
    for (let offset = 0; offset < size; offset += pieces[pieces.length - 1].size) {
        fill(progress, meter(offset / size, "none", `${formatBytes(offset)} of ${formatBytes(size)}`));
        const {data, error} = await ask({do: "read", path, offset});
        if (!place.isConnected) return;
        if (!data) return fill(place, notice("bad", `${name} cannot be read`, el("p", {}, error || "It ends early.")));
        pieces.push(decode(data));
    }
    save(name, pieces);
    fill(place, notice("well", `${name} is downloaded`));
}

/**
 * Return the choice of a file system, and a field for the passphrase of each device that is closed.
 * @param {FileSystems} now
 * @param {(request: object) => void} change
 */
function renderFileSystems({system, device, file_systems: kinds, locked}, change) {
    const choice = el(
        "select", {name: "from", change: event => change({do: "mount", device: event.target.value})},
        el("option", {value: ""}, system || "As the guest mounts them"),
        ...Object.entries(kinds).map(([value, kind]) => el(
            "option", {value, selected: value === device}, `${value} (${kind})`,
        )),
    );
    return [el("label", {class: "field"}, el("span", {}, "File system"), choice), ...locked.map(name => {
        const label = `Passphrase of ${name}`;
        const key = el("input", {
            type: "password", name: "key", placeholder: label, "aria-label": label, required: true, autocomplete: "off",
        });
        return el("form", {class: "controls", submit: event => {
            event.preventDefault();
            change({do: "unlock", device: name, key: key.value});
            key.value = "";
        }}, key, el("button", {class: "secondary"}, "Unlock"));
    })];
}

/**
 * @param {FileListing} listing
 * @param {(path: string) => void} enter
 * @param {(path: string, entry: FileEntry) => void} get
 */
function renderListing({folder, entries, count}, enter, get) {
    const rows = entries.map(entry => {
        const {name, mode: [kind], size, changed_at: at} = entry, path = `${folder.replace(/\/$/, "")}/${name}`;
        const isFile = kind === "-", mark = kind === "d" ? "/" : kind === "l" && " →";
        return [
            mark ? button(name + mark, () => enter(path), "link") : name, isFile && formatBytes(size), formatTime(at),
            isFile && el("button", {
                type: "button", class: "secondary", title: `Download ${name}`, click: () => get(path, entry),
            }, "Download"),
        ];
    });
    return el(
        "div", {}, simpleTable(["Name", "Size", "Changed at", ""], rows, "It is empty."),
        count > entries.length && hint(`Only the first ${entries.length} of ${count} are shown. Type another's path.`),
    );
}

/** @param {string} guest @param {string} id @param {string} time */
export function openFiles(guest, id, time) {
    const {ask, end} = converse(["kvmha", "backup", "files", guest, "/", "--id", id, "--stdio"]);
    const systems = el("div", {class: "stack"}), downloads = el("div", {class: "stack"}), listing = el("div");
    const path = el("input", {name: "path", "aria-label": "Folder or file", required: true, spellcheck: "false"});
    const form = el(
        "form", {class: "controls", hidden: true, submit: event => {
            event.preventDefault();
            enter(path.value);
        }},
        path, el("button", {class: "secondary"}, "List"),
        button("Up", () => enter(path.value.replace(/\/[^/]*\/*$/, "") || "/")),
    );
    const footer = el("footer", {}, button("Close", () => dialog.close()));
    const {dialog} = openDialog(`Files of ${guest} at ${time}`, systems, form, downloads, listing, footer);
    dialog.addEventListener("close", end);

    /** @param {{error: string, isEnded?: boolean}} answer */
    function fail({error, isEnded}) {
        fill(listing, notice("bad", "Not read", el("pre", {}, error), isEnded && button("Open again", () => {
            dialog.close();
            openFiles(guest, id, time);
        }, "link")));
    }

    /** @param {string} next */
    async function enter(next) {
        path.value = next;
        fill(listing, busy("Reading…"));
        const answer = await ask({do: "list", path: next});
        if (answer.error) return fail(answer);
        if (path.value === next) path.value = answer.path;
        fill(listing, renderListing(answer, enter, (file, entry) => {
            download(ask, file, entry, downloads.appendChild(el("div", {class: "download"})));
            downloads.scrollIntoView({block: "nearest"});
        }));
    }

    /** @param {object} [request] None for the first answer. */
    async function change(request) {
        // Their paths would be those of another file system.
        fill(downloads);
        fill(listing, busy(request ? "Reading…" : "Starting a small machine that reads the backup…"));
        const answer = await ask(request);
        if (answer.file_systems) {
            fill(systems, ...renderFileSystems(answer, change));
            form.hidden = !answer.system && !answer.device;
        }
        if (answer.error) fail(answer);
        else if (form.hidden) fill(listing, hint("No single system was found. Choose a file system, or unlock one."));
        else enter("/");
    }

    change();
}
