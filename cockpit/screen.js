// A guest's screen: the distribution's noVNC, speaking through the standard input and output of kvmha guest console.

import {describeEnd, openCommand} from "./commands.js";
import {el} from "./dom.js";
import {button} from "./widgets.js";

const NOVNC = "./novnc/core/rfb.js";

// X11's keysyms.
const SHIFT = 0xffe1, CONTROL = 0xffe3, RETURN = 0xff0d, UNICODE = 0x1000000;

/** What needs Shift on a keyboard of the USA, which QEMU assumes. */
const SHIFTED = /[A-Z~!@#$%^&*()_+{}|:"<>?]/;

/**
 * Return a command as what noVNC takes for a WebSocket.
 * @param {string[]} argv
 * @param {(reason: string) => void} onEnd
 * @param {() => void} beforeEnd Called while noVNC still has its canvas.
 */
function openSocket(argv, onEnd, beforeEnd) {
    const channel = openCommand(argv, {binary: true, superuser: "require"});
    const socket = {
        binaryType: "arraybuffer", protocol: "", readyState: "open", onopen: null, onerror: null,
        onmessage: (/** @type {{data: ArrayBuffer}} */ event) => void event,
        onclose: (/** @type {{code: number}} */ event) => void event,
        // noVNC uses its buffer again.
        send: (/** @type {Uint8Array} */ data) => channel.send(data.slice()),
        close: () => channel.close("terminated"),
    };
    channel.addEventListener("message", (_event, data) => socket.onmessage({data: new Uint8Array(data).buffer}));
    channel.addEventListener("close", (_event, end) => {
        socket.readyState = "closed";
        beforeEnd();
        // As a WebSocket: never from within close().
        window.setTimeout(() => {
            socket.onclose({code: 1000});
            onEnd(end.problem === "terminated" ? "" : describeEnd(argv, end));
        });
    });
    return socket;
}

/**
 * Type a line, for telephones and for pasting.
 * @param {any} rfb
 * @param {string} text
 */
function typeLine(rfb, text) {
    for (const letter of text) {
        const code = letter.codePointAt(0) ?? 0, isShifted = SHIFTED.test(letter);
        if (isShifted) rfb.sendKey(SHIFT, null, true);
        rfb.sendKey(code < 0x100 ? code : UNICODE + code, null);
        if (isShifted) rfb.sendKey(SHIFT, null, false);
    }
    rfb.sendKey(RETURN, null);
}

/** @param {any} RFB @param {string} guest @returns {ConsoleKind} */
function screenConsole(RFB, guest) {
    let rfb = /** @type {any} */ (null), password = "", isAsked = false, hadFocus = false;
    const enter = button("Keyboard", () => rfb?.focus());
    const line = el("input", {"aria-label": "A line to type", autocomplete: "off", autocapitalize: "off"});
    /** @param {boolean} now */
    function askPassword(now) {
        isAsked = now;
        [line.type, line.placeholder] = now ? ["password", "Its VNC password"] : ["text", "A line to type"];
    }
    const form = el("form", {class: "controls", submit: event => {
        event.preventDefault();
        if (!rfb) return;
        if (isAsked) rfb.sendCredentials({password: password = line.value});
        else typeLine(rfb, line.value);
        line.value = "";
        askPassword(false);
    }}, line, el("button", {class: "secondary"}, "Send"), button("Ctrl+Alt+Del", () => rfb?.sendCtrlAltDel()), enter);
    const view = el("div", {class: "screen"});
    view.addEventListener("keydown", event => {
        if (!event.ctrlKey || (event.key !== "]" && event.code !== "BracketRight") || event.altKey) return;
        event.stopPropagation();
        rfb?.sendKey(CONTROL, "ControlLeft", false);
        enter.focus();
    }, true);
    // noVNC misses it if the view comes back in the size that it had.
    new ResizeObserver(() => { if (rfb) rfb.scaleViewport = true; }).observe(view);
    askPassword(false);
    return {
        element: el("div", {class: "stack"}, view, form, el("small", {}, "Ctrl+] takes the keyboard back.")),
        connect({opened, closed}) {
            let isStopped = false, refusal = "";
            const socket = openSocket(["kvmha", "guest", "console", guest, "--stdio"], reason => {
                if (!isStopped) closed(refusal || reason);
            }, () => { hadFocus = hadFocus || view.contains(document.activeElement); });
            const own = rfb = new RFB(view, socket, {credentials: password ? {password} : {}});
            Object.assign(own, {scaleViewport: true, background: "transparent"});
            own.addEventListener("connect", () => {
                if (hadFocus && document.activeElement === document.body) own.focus({preventScroll: true});
                hadFocus = false;
                opened();
            });
            own.addEventListener("disconnect", () => { if (rfb === own) rfb = null; });
            own.addEventListener("credentialsrequired", () => askPassword(true));
            own.addEventListener("securityfailure", () => { [password, refusal] = ["", "The password was refused."]; });
            return () => {
                isStopped = true;
                socket.close();
            };
        },
    };
}

/** @param {string} guest @returns {Promise<ConsoleKind | null>} Null where noVNC is not installed. */
export async function loadScreen(guest) {
    const novnc = await import(NOVNC).catch(() => null);
    return novnc && screenConsole(novnc.default, guest);
}
