// What a view reads beside the status. Invariant: an answer shows its age, and is read again when its cause changes.

import {el, fill} from "./dom.js";
import {formatAge} from "./format.js";
import {jobEvents} from "./jobs.js";
import {busy, hint} from "./widgets.js";

/** @typedef {() => Promise<{value: any, error: string}>} Read */

const TICK_MS = 5000, AT_ONCE = 2;

/** Before the cluster's next change is followed, so many times the duration of the last reading pass. */
const REST = 2;

/** One command's answer, and the parts of the page that show it. */
export class Answer {
    /** @param {Read} read @param {number} keptS After so many seconds it is read again. @param {() => void} wake */
    constructor(read, keptS, wake) {
        this.read = read;
        this.keptS = keptS;
        this.wake = wake;
        this.parts = /** @type {{element: HTMLElement, render: (value: any) => import("./dom.js").Child}[]} */ ([]);
        this.ages = /** @type {HTMLElement[]} */ ([]);
        this.cause = /** @type {string | null} */ (null);
        this.shown = "";
        this.isWanted = true;
        this.isReading = false;
        /** Counts the questions that have replaced another one. */
        this.round = 0;
        this.readAt = this.restsUntil = 0;
    }

    /** @param {(value: any) => import("./dom.js").Child} render */
    part(render) {
        const element = el("div", {class: "answered"}, busy("Reading…"));
        this.parts.push({element, render});
        return element;
    }

    /** Return its age, as a button that reads it again. */
    age() {
        const element = el("button", {type: "button", class: "age", title: "Read again", click: () => this.reload()});
        this.ages.push(element);
        return element;
    }

    reload() {
        [this.isWanted, this.restsUntil] = [true, 0];
        this.wake();
    }

    /** Do the same for another question, and meanwhile show nothing of the last answer. */
    replace() {
        [this.shown, this.readAt] = ["", 0];
        this.round++;
        for (const {element} of this.parts) fill(element, busy("Reading…"));
        this.reload();
    }

    /** @param {unknown} cause What the answer depends on. */
    follow(cause) {
        const before = this.cause;
        this.cause = JSON.stringify(cause);
        if (before === null || before === this.cause) return;
        this.isWanted = true;
        this.wake();
    }

    async readNow() {
        const began = Date.now(), {round} = this;
        [this.isWanted, this.isReading] = [false, true];
        const answer = await this.read(), text = JSON.stringify(answer);
        this.isReading = false;
        if (round !== this.round) return;
        [this.readAt, this.restsUntil] = [Date.now(), Date.now() + REST * (Date.now() - began)];
        if (text === this.shown) return;
        this.shown = text;
        for (const {element, render} of this.parts) {
            fill(element, answer.value !== null && render(answer.value), answer.error && hint(answer.error));
        }
    }

    showAge() {
        const isOutdated = this.readAt > 0 && (this.isWanted || this.isReading);
        const age = `Read ${formatAge((Date.now() - this.readAt) / 1000)}`;
        for (const element of this.ages) {
            element.textContent = this.readAt ? age : "";
            element.classList.toggle("outdated", isOutdated);
        }
        for (const {element} of this.parts) element.classList.toggle("outdated", isOutdated);
    }
}

/** The answers of one view: a few are read at a time, the first ones first, and all again after a job. */
export class Answers {
    constructor() {
        this.all = /** @type {Answer[]} */ ([]);
        this.isStopped = false;
        this.reload = () => this.all.forEach(answer => answer.reload());
        this.timer = window.setTimeout(() => this.work());
        jobEvents.addEventListener("end", this.reload);
    }

    /** @param {Read} read @param {number} keptS */
    add(read, keptS = 300) {
        const answer = new Answer(read, keptS, () => this.work());
        this.all.push(answer);
        return answer;
    }

    work() {
        window.clearTimeout(this.timer);
        if (this.isStopped) return;
        const now = Date.now();
        let waitMs = TICK_MS;
        for (const answer of this.all) {
            if (answer.readAt && !answer.isReading && now > answer.readAt + 1000 * answer.keptS) answer.isWanted = true;
            if (answer.isWanted && !answer.isReading && !cockpit.hidden) {
                if (now < answer.restsUntil) waitMs = Math.min(waitMs, answer.restsUntil - now);
                else if (this.all.filter(each => each.isReading).length < AT_ONCE) {
                    answer.readNow().finally(() => this.work());
                }
            }
            answer.showAge();
        }
        this.timer = window.setTimeout(() => this.work(), waitMs);
    }

    stop() {
        this.isStopped = true;
        window.clearTimeout(this.timer);
        jobEvents.removeEventListener("end", this.reload);
    }
}
