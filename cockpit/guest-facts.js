// What the list of guests and the view of one guest both show of it.

import {actionButton, actionMenu} from "./action-dialog.js";
import * as actions from "./actions.js";
import {el} from "./dom.js";
import {formatAge} from "./format.js";
import {badge, controls} from "./widgets.js";

/** @type {Record<string, string>} */
const LEVELS = {
    running: "well", stopped: "none", away: "none",
    starting: "none", booting: "none", monitoring: "none", stopping: "none", paused: "none",
    failed: "bad", "not known": "bad", gone: "bad", blocked: "bad", crashed: "bad", frozen: "bad", "runs twice": "bad",
};

/** @type {Record<string, string>} */
const WORDS = {twice: "runs twice", lost: "not known"};

const RESUMABLE = ["paused", "asleep"];

const BY_NAME = new Intl.Collator("en", {numeric: true});

/** @typedef {ReturnType<typeof listGuests>[number]} GuestFacts */

/** @param {Guest} guest */
function formatState({run_state: runState, is_managed: isManaged}) {
    const word = WORDS[runState] ?? runState;
    return isManaged || word === "blocked" ? word : `${word}, unmanaged`;
}

/**
 * Return the guests by name, as the texts that are shown: they change less often than the numbers.
 * @param {Status} status
 */
export function listGuests(status) {
    const backups = new Map(status.backups.map(backup => [backup.guest, backup]));
    const sizes = new Map(status.resources.map(resource => [resource.name, resource]));
    return status.guests.map(guest => {
        const {name, nodes, usual_s: seconds, limit_s: limit, is_within: isWithin, said, remark} = guest;
        const backup = backups.get(name), state = formatState(guest);
        return {
            name, nodes, state, said, isLost: guest.run_state === "lost",
            isRunning: ["running", "booting"].includes(guest.run_state),
            memory: sizes.get(name)?.memory_mib ?? null, cpus: sizes.get(name)?.cpus ?? null,
            // Without the seconds of a wait, which would draw the view anew each time.
            remark: guest.current_wait ? `it waits for ${guest.current_wait.guests.join(", ")}` : remark,
            recovery: seconds === null ? "" : `${seconds.toFixed(0)} s${limit === null ? "" : ` (limit ${limit} s)`}`,
            isLate: isWithin === false,
            backup: !backup ? "not set up" : backup.age_s === null ? "none yet" : formatAge(backup.age_s, 60),
            backupAt: backup?.at,
            isBackupWell: backup?.is_well ?? true,
        };
    }).sort((one, other) => BY_NAME.compare(one.name, other.name));
}

/** @param {GuestFacts} guest */
export function renderState({state}) {
    return badge(LEVELS[state] ?? "reduced", state);
}

/** @param {GuestFacts} guest */
export function renderNodes({nodes, isLost}) {
    return isLost ? `may still run on ${nodes.join(", ")}` : nodes.join(", ") || "–";
}

/** @param {GuestFacts} guest */
export function renderRecovery({nodes, recovery, isLate, said}) {
    // Of a guest that does not run it is the reason for that; of any other, why it has no time.
    if (!recovery && said && nodes.length) return el("span", {class: "alarm bad"}, said);
    if (!recovery) return el("span", {class: "hint"}, said || "–");
    return el("span", {title: said}, isLate ? badge("bad", recovery) : recovery);
}

/** @param {GuestFacts} guest */
export function renderBackup({backup, isBackupWell}) {
    return isBackupWell ? backup : badge("bad", backup);
}

/** @param {GuestFacts} guest @param {() => Status} readStatus */
export function renderControls({name, nodes, state, isRunning}, readStatus) {
    const power = nodes.length ? [actions.stop(name), actions.start(name)] : [actions.start(name), actions.stop(name)];
    const [first, ...more] = RESUMABLE.includes(state) ? [actions.resume(name), power[0]]
        : [power[0], ...nodes.length ? [isRunning ? actions.pause(name) : actions.resume(name)] : []];
    return controls(actionButton(first), actionMenu(`More for ${name}`, () => [
        actions.restart(name), ...more,
        actions.migrate(name, readStatus().room.map(room => room.node).filter(node => !nodes.includes(node))),
        actions.clone(name, readStatus()), actions.setLogin(name), actions.snapshot(name), actions.backUp(name),
        power[1], actions.remove(name),
    ]));
}
