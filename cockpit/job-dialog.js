// A job's lines and its end; and the list of the jobs that nobody has dismissed.

import {openDialog} from "./dialog.js";
import {el, show, showList} from "./dom.js";
import {dismissJob, followJob, interruptJob, jobEvents, jobs} from "./jobs.js";
import {busy, button, notice} from "./widgets.js";

/** @param {number} code @returns {[level: string, text: string]} */
function describeCode(code) {
    if (code === 0) return ["well", "Done"];
    return code === 130 ? ["reduced", "Interrupted"] : ["bad", code === 2 ? "Refused" : "Failed"];
}

/** @param {string} title @param {string} unit */
export function openJob(title, unit) {
    const findJob = () => jobs.find(job => job.unit === unit);
    const lines = el("pre", {tabindex: "0", role: "log", class: "output"}), state = el("div");
    const interrupt = button("Interrupt", () => interruptJob(unit), "link");
    const close = button("Close", () => dialog.close(), "primary");
    const {dialog} = openDialog(
        title, el("code", {class: "command"}, findJob()?.command), lines, state, el("footer", {}, close, interrupt),
    );
    const stop = followJob(unit, line => {
        lines.append(`${line}\n`);
        lines.scrollTop = lines.scrollHeight;
    });
    function update() {
        const code = findJob()?.code;
        interrupt.hidden = code !== null;
        show(state, code, () => {
            if (code === null) return busy("Running. It goes on if you close this dialog or the tab.");
            return code === undefined ? notice("none", "Dismissed") : notice(...describeCode(code));
        });
    }
    jobEvents.addEventListener("change", update);
    dialog.addEventListener("close", () => {
        jobEvents.removeEventListener("change", update);
        stop();
        if (typeof findJob()?.code === "number") dismissJob(unit);
    });
    update();
    close.focus();
}

/** Return the list, which keeps itself current. */
export function jobList() {
    const list = el("div", {class: "jobs"});
    jobEvents.addEventListener("change", () => showList(list, jobs, job => job.unit, ({unit, command, code}) => {
        const [level, text] = code === null ? ["none", "Running"] : describeCode(code);
        return notice(level, text, el("code", {}, command), el(
            "div", {class: "controls"}, button("Show", () => openJob("Command", unit), "link"),
            code !== null && button("Dismiss", () => dismissJob(unit), "link"),
        ));
    }));
    return list;
}
