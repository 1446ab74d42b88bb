// A guest's serial console: kvmha guest console in a pseudo-terminal, its text, and the keys.

import {openCommand} from "./commands.js";
import {el, fill} from "./dom.js";
import {COLUMNS, ROWS, Terminal} from "./terminal.js";

/**
 * What a VT220 sends.
 * @type {Record<string, string>}
 */
const KEYS = {
    Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b", ArrowUp: "\x1b[A", ArrowDown: "\x1b[B",
    ArrowRight: "\x1b[C", ArrowLeft: "\x1b[D", Home: "\x1b[1~", Insert: "\x1b[2~", Delete: "\x1b[3~", End: "\x1b[4~",
    PageUp: "\x1b[5~", PageDown: "\x1b[6~",
};

/** With this variable, kvmha exits with that code if somebody else has the console. */
const REPORT_TAKEN = "KVMHA_REPORT_TAKEN=1";
const TAKEN_CODE = 3;

/** What libvirt says if that person has not come by kvmha. */
const TAKEN_BY_VIRSH = "Active console session exists";

/**
 * Return what a key sends; nothing for letters, which come as input, and for the browser's own.
 * @param {KeyboardEvent} event
 */
function translate({key, ctrlKey, altKey, shiftKey, metaKey}) {
    if (metaKey || altKey || (shiftKey && ["Tab", "Insert"].includes(key))) return "";
    const isControl = ctrlKey && !shiftKey && /^[a-uw-z[\\]$/i.test(key);
    return isControl ? String.fromCharCode(key.charCodeAt(0) & 0x1f) : KEYS[key] ?? "";
}

/** @param {import("./terminal.js").Cell[]} cells @param {number} cursor */
function renderRow(cells, cursor) {
    const runs = /** @type {{text: string, kind: string}[]} */ ([]);
    cells.forEach(({letter, isReverse}, column) => {
        const kind = column === cursor ? "cursor" : isReverse ? "reverse" : "", last = runs[runs.length - 1];
        if (last?.kind === kind) last.text += letter;
        else runs.push({text: letter, kind});
    });
    return [...runs.map(({text, kind}) => kind ? el("span", {class: kind}, text) : text), "\n"];
}

/** @param {string} guest @returns {ConsoleKind} */
export function serialConsole(guest) {
    const terminal = new Terminal();
    let channel = /** @type {Channel | null} */ (null), frame = 0;
    const send = (/** @type {string} */ text) => channel?.valid && channel.send(text);
    // A field, so that a telephone shows its keyboard.
    const keys = el("textarea", {
        "aria-label": `Keys for ${guest}`, autocapitalize: "off", autocorrect: "off", spellcheck: "false",
        keydown: event => {
            const text = translate(event);
            if (!text) return;
            event.preventDefault();
            send(text);
        },
        input: event => event.isComposing || flush(),
        compositionend: flush,
    });
    const text = el("pre", {click: () => String(window.getSelection()) || keys.focus({preventScroll: true})});
    function flush() {
        if (keys.value) send(keys.value.replace(/\n/g, "\r"));
        keys.value = "";
    }
    function render() {
        frame = 0;
        const {history, rows, row, column} = terminal;
        const lines = rows.flatMap((cells, number) => renderRow(cells, number === row ? column : -1));
        fill(text, history.map(line => `${line}\n`).join(""), ...lines);
        text.scrollTop = text.scrollHeight;
    }
    // An element that was not shown has lost its place in the text.
    new ResizeObserver(render).observe(text);
    const help = el("small", {}, "Once connected, press Enter for a prompt. Shift+Tab takes the keyboard back.");
    return {
        element: el("div", {class: "stack"}, el("div", {class: "terminal"}, text, keys), help),
        connect({takesOver, opened, closed, taken}) {
            const options = {pty: true, window: {rows: ROWS, cols: COLUMNS}, superuser: "require", err: undefined};
            const argv = ["env", REPORT_TAKEN, "kvmha", "guest", "console", guest, ...takesOver ? ["--take-over"] : []];
            const own = channel = openCommand(argv, options);
            let tail = "", isStopped = false;
            own.addEventListener("message", (_event, data) => {
                if (!tail) opened();
                tail = (tail + data).slice(-500);
                terminal.write(data, send);
                frame = frame || window.requestAnimationFrame(render);
            });
            // The command's own words are in the terminal.
            own.addEventListener("close", (_event, end) => {
                if (isStopped) return;
                const code = end["exit-status"];
                if (code === TAKEN_CODE || (code !== 0 && tail.includes(TAKEN_BY_VIRSH))) taken();
                else closed(end.problem ?? "");
            });
            return () => {
                isStopped = true;
                own.close("terminated");
            };
        },
    };
}
