// A guest's console, which connects again by itself: a migration or a restart ends each connection.
// It outlasts a look elsewhere. Only one person can have a serial console, so that waits until it is asked for.

import {el, fill} from "./dom.js";
import {loadScreen} from "./screen.js";
import {serialConsole} from "./serial.js";
import {button, card, hint} from "./widgets.js";

/** How long a console stays connected while nobody sees it. */
export const KEPT_MS = 10 * 60 * 1000;

const FIRST_WAIT_MS = 250, LONGEST_WAIT_MS = 30000;

/** A connection that has lasted so long has worked. */
const STABLE_MS = 5000;

/** @type {Record<string, string>} */
const LABELS = {screen: "Screen", serial: "Serial console"};

/** @type {Map<string, GuestConsole>} */
const consoles = new Map();

/**
 * Keep a console connected, until somebody else has it.
 * @param {ConsoleKind} kind
 * @param {boolean} takesOver Only the first connection does.
 * @param {(text: string) => void} report
 * @param {() => void} onTaken
 */
function keepConnected(kind, takesOver, report, onTaken) {
    let waitMs = FIRST_WAIT_MS, timer = 0, disconnect = () => {};
    function connect() {
        let openedAt = Infinity;
        timer = 0;
        disconnect = kind.connect({
            takesOver,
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
            taken: onTaken,
        });
        takesOver = false;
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

/**
 * Return the buttons that let a card fill the window, and the whole screen.
 * @param {() => HTMLElement} findCard
 */
function sizeButtons(findCard) {
    const whole = button("Full screen", () => findCard().requestFullscreen());
    const expand = button("Expand", () => {
        const isExpanded = findCard().classList.toggle("expanded");
        expand.textContent = isExpanded ? "Collapse" : "Expand";
        whole.hidden = !isExpanded || !document.fullscreenEnabled;
        if (document.fullscreenElement) document.exitFullscreen();
    });
    whole.hidden = true;
    return [whole, expand];
}

class GuestConsole {
    /** @param {string} guest */
    constructor(guest) {
        this.guest = guest;
        this.kinds = /** @type {Record<string, ConsoleKind>} */ ({});
        this.connection = /** @type {ReturnType<typeof keepConnected> | null} */ (null);
        this.offered = this.chosen = this.node = this.absence = "";
        this.serial = /** @type {"unasked" | "wanted" | "taken"} */ ("unasked");
        /** Runs while the guest's view is not shown. */
        this.timer = 0;
        this.toggles = el("div", {class: "toggles"});
        this.state = el("span", {class: "hint connection", role: "status"});
        this.control = el("span");
        this.place = el("div", {class: "console"});
        this.note = el("div");
        const controls = [this.state, this.control, this.toggles, ...sizeButtons(() => this.element)];
        /** @type {HTMLElement} */
        this.element = card("Console", controls, this.place, this.note);
    }

    /** @param {GuestConsole["serial"]} serial */
    restart(serial = this.serial, takesOver = false) {
        const names = Object.keys(this.kinds), name = names.find(each => each === this.chosen) ?? names[0];
        const kind = this.kinds[name], isSerial = name === "serial";
        this.serial = serial;
        for (const toggle of this.toggles.querySelectorAll("button")) {
            toggle.setAttribute("aria-pressed", String(toggle.name === name));
        }
        this.connection?.stop();
        this.connection = null;
        // The last words of a guest that has stopped stay.
        const shown = this.node || isSerial ? kind?.element : hint(`${this.absence}.`);
        if (shown !== this.place.firstChild) fill(this.place, shown);
        const [text, control] = isSerial ? this.describeSerial() : ["", null];
        this.state.textContent = text;
        fill(this.control, control);
        if (!this.node || !kind || (isSerial && serial !== "wanted")) return;
        const report = (/** @type {string} */ now) => { this.state.textContent = now; };
        this.connection = keepConnected(kind, takesOver, report, () => this.restart("taken"));
    }

    /** @returns {[string, HTMLElement]} */
    describeSerial() {
        const idle = this.node ? "Not connected" : this.absence;
        if (this.serial === "wanted") return [idle, button("Disconnect", () => this.restart("unasked"))];
        if (this.serial === "unasked") return [idle, button("Connect", () => this.restart("wanted"), "primary")];
        return ["Somebody else has it", button("Take over", () => this.restart("wanted", true), "danger")];
    }

    /** @param {string[]} names The consoles that the guest has. */
    async offer(names) {
        if (JSON.stringify(names) === this.offered) return;
        this.offered = JSON.stringify(names);
        const screen = names.includes("screen") && await loadScreen(this.guest);
        const serial = names.includes("serial") && (this.kinds.serial ?? serialConsole(this.guest));
        this.kinds = {...screen && {screen}, ...serial && {serial}};
        fill(this.toggles, ...Object.keys(this.kinds).map(name => el("button", {type: "button", name, click: () => {
            if (name === this.chosen && this.connection) return;
            this.chosen = name;
            this.restart(name === "serial" ? "wanted" : "unasked");
        }}, LABELS[name])));
        fill(
            this.note, !names.length && hint("It has neither a screen of VNC nor a serial port."),
            screen === null && hint("For its screen, install the package novnc on this node, and log in again."),
        );
        this.restart();
    }

    /** @param {string} node Where the guest is known to run, if anywhere. @param {string} absence Why not. */
    update(node, absence) {
        const before = this.node, isOtherAbsence = absence !== this.absence;
        [this.node, this.absence] = [node, absence];
        if (before && node) {
            if (before !== node) this.connection?.hurry();
        } else if (before || node || isOtherAbsence) {
            // Who had the console has lost it with the guest's end.
            this.restart(this.serial === "taken" ? "unasked" : this.serial);
        }
    }

    /** Stay as it is for a while, although the guest's view has ended. */
    leave() {
        this.timer = this.timer || window.setTimeout(() => this.close(), KEPT_MS);
    }

    close() {
        window.clearTimeout(this.timer);
        this.update("", this.absence);
        if (consoles.get(this.guest) === this) consoles.delete(this.guest);
    }
}

/**
 * Return a guest's console as it was left. The screens of other guests end: they lose nothing by that.
 * @param {string} guest
 */
export function consoleCard(guest) {
    for (const other of consoles.values()) if (other.guest !== guest && other.serial !== "wanted") other.close();
    const own = consoles.get(guest) ?? new GuestConsole(guest);
    consoles.set(guest, own);
    window.clearTimeout(own.timer);
    own.timer = 0;
    return own;
}

/** Tell whether the view that is shown has a console in use. */
export function isConsoleShown() {
    return [...consoles.values()].some(each => !each.timer && (each.connection || each.serial === "wanted"));
}

export function closeConsoles() {
    for (const each of consoles.values()) each.close();
}
