// The files of a guest in one of its backups.

import {openAction} from "./action-dialog.js";
import {copyOut} from "./actions.js";
import {query} from "./commands.js";
import {openDialog} from "./dialog.js";
import {el} from "./dom.js";
import {formatBytes, formatTime} from "./format.js";
import {answerPart, button, simpleTable} from "./widgets.js";

const MOST_FILES = 1000;

/** @param {string} guest @param {string} id @param {string} time */
export function openFiles(guest, id, time) {
    let folder = "/";
    const path = el("input", {name: "path", "aria-label": "Folder", required: true, pattern: "[^\\-].*"});

    /** @param {string} next */
    function enter(next) {
        folder = path.value = next;
        listing.replace();
    }

    /** @param {FileEntry} entry */
    function renderEntry({name, mode, size, changed_at: at}) {
        const full = `${folder.replace(/\/+$/, "")}/${name}`, isFolder = mode.startsWith("d");
        return [
            isFolder ? button(`${name}/`, () => enter(full), "link") : name, isFolder ? "" : formatBytes(size),
            formatTime(at), button("Copy out", () => openAction(copyOut(guest, id, full))),
        ];
    }

    const listing = answerPart(() => query("backup", "files", guest, folder, "--id", id), entries => el(
        "div", {},
        simpleTable(["Name", "Size", "Changed at", ""], entries.slice(0, MOST_FILES).map(renderEntry), "It is empty."),
        entries.length > MOST_FILES && `Only the first ${MOST_FILES} of ${entries.length} are shown.`,
    ));
    const form = el(
        "form", {class: "controls", submit: event => {
            event.preventDefault();
            enter(path.value);
        }},
        path, el("button", {class: "secondary"}, "List"),
        button("Up", () => enter(folder.replace(/\/[^/]*\/*$/, "") || "/")),
    );
    const {dialog} = openDialog(
        `Files of ${guest} at ${time}`, form, listing.element, el("footer", {}, button("Close", () => dialog.close())),
    );
    enter(folder);
}
