// A guest's console, which connects again by itself: a migration or a restart ends each connection.

import {el, fill} from "./dom.js";
import {loadScreen} from "./screen.js";
import {serialConsole} from "./serial.js";
import {card, hint} from "./widgets.js";

const FIRST_WAIT_MS = 250, LONGEST_WAIT_MS = 30000;

/** A connection that has lasted so long has worked. */
const STABLE_MS = 5000;

/** @type {Record<string, string>} */
const LABELS = {screen: "Screen", serial: "Serial console"};

/**
 * By guest, the kind that the user has chosen.
 * @type {Map<string, string>}
 */
const chosen = new Map();

/**
 * Keep a console connected.
 * @param {ConsoleKind} kind
 * @param {(text: string) => void} report
 */
function keepConnected(kind, report) {
    let waitMs = FIRST_WAIT_MS, timer = 0, disconnect = () => {};
    function connect() {
        let openedAt = Infinity;
        timer = 0;
        disconnect = kind.connect({
            opened() {
                openedAt = performance.now();
                report("Connected");
            },
            closed(reason) {
                if (performance.now() - openedAt > STABLE_MS) waitMs = FIRST_WAIT_MS;
                report(`Connecting again… ${reason}`);
                timer = window.setTimeout(connect, waitMs);
                waitMs = Math.min(2 * waitMs, LONGEST_WAIT_MS);
            },
        });
    }
    report("Connecting…");
    connect();
    return {
        /** Do not wait for the next try. */
        hurry() {
            waitMs = FIRST_WAIT_MS;
            if (!timer) return;
            window.clearTimeout(timer);
            connect();
        },
        stop() {
            window.clearTimeout(timer);
            disconnect();
        },
    };
}

/** @param {string} guest */
export function consoleCard(guest) {
    const toggles = el("div", {class: "toggles"}), place = el("div"), note = el("div");
    const state = el("span", {class: "hint connection", role: "status"});
    let kinds = /** @type {Record<string, ConsoleKind>} */ ({}), offered = "", node = "";
    let connection = /** @type {ReturnType<typeof keepConnected> | null} */ (null);

    function restart() {
        const names = Object.keys(kinds), name = names.find(each => each === chosen.get(guest)) ?? names[0];
        for (const toggle of toggles.querySelectorAll("button")) {
            toggle.setAttribute("aria-pressed", String(toggle.name === name));
        }
        connection?.stop();
        state.textContent = "";
        fill(place, node ? name && kinds[name].element : hint("It does not run."));
        connection = node && name ? keepConnected(kinds[name], text => { state.textContent = text; }) : null;
    }

    return {
        element: card("Console", [state, toggles], place, note),
        /** @param {string[]} names The consoles that the guest has. */
        async offer(names) {
            if (JSON.stringify(names) === offered) return;
            offered = JSON.stringify(names);
            const screen = names.includes("screen") && await loadScreen(guest);
            kinds = {...screen && {screen}, ...names.includes("serial") && {serial: serialConsole(guest)}};
            fill(toggles, ...Object.keys(kinds).map(name => el("button", {type: "button", name, click: () => {
                chosen.set(guest, name);
                restart();
            }}, LABELS[name])));
            fill(
                note, !names.length && hint("It has neither a screen of VNC nor a serial port."),
                screen === null && hint("For its screen, install the package novnc on this node, and log in again."),
            );
            restart();
        },
        /** @param {string} now Where the guest runs; empty if it does not. */
        update(now) {
            const before = node;
            node = now;
            if (!before || !now) restart();
            else if (before !== now) connection?.hurry();
        },
    };
}
