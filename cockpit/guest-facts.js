// What the list of guests and the view of one guest both show of it.

import {actionButton, actionMenu} from "./action-dialog.js";
import * as actions from "./actions.js";
import {el} from "./dom.js";
import {formatAge} from "./format.js";
import {badge} from "./widgets.js";

/** @type {Record<string, string>} */
const LEVELS = {running: "well", stopped: "none", away: "none", failed: "bad", lost: "bad"};

const BY_NAME = new Intl.Collator("en", {numeric: true});

/** @typedef {ReturnType<typeof listGuests>[number]} GuestFacts */

/**
 * Return the guests by name, as the texts that are shown: they change less often than the numbers.
 * @param {Status} status
 */
export function listGuests(status) {
    const backups = new Map(status.backups.map(backup => [backup.guest, backup]));
    return status.guests.map(({name, nodes, state, usual_s: seconds, limit_s: limit, is_within: isWithin, said}) => {
        const backup = backups.get(name);
        return {
            name, nodes, state, said,
            recovery: seconds === null ? "" : `${seconds.toFixed(0)} s${limit === null ? "" : ` (limit ${limit} s)`}`,
            isLate: isWithin === false,
            backup: !backup ? "not set up" : backup.age_s === null ? "none yet" : formatAge(backup.age_s),
            isBackupWell: backup?.is_well ?? true,
        };
    }).sort((one, other) => BY_NAME.compare(one.name, other.name));
}

/** @param {GuestFacts} guest */
export function renderState({state}) {
    return badge(LEVELS[state] ?? "reduced", state);
}

/** @param {GuestFacts} guest */
export function renderRecovery({recovery, isLate, said}) {
    if (!recovery) return el("span", {class: "hint"}, said || "–");
    return el("span", {title: said}, isLate ? badge("bad", recovery) : recovery);
}

/** @param {GuestFacts} guest */
export function renderBackup({backup, isBackupWell}) {
    return isBackupWell ? backup : badge("bad", backup);
}

/** @param {GuestFacts} guest @param {() => Status} readStatus */
export function renderControls({name, nodes}, readStatus) {
    const power = nodes.length ? [actions.stop(name), actions.start(name)] : [actions.start(name), actions.stop(name)];
    return el("div", {class: "controls"}, actionButton(power[0]), actionMenu(`More for ${name}`, () => [
        actions.restart(name),
        actions.migrate(name, readStatus().room.map(room => room.node).filter(node => !nodes.includes(node))),
        actions.clone(name, readStatus()), actions.snapshot(name), actions.backUp(name), power[1], actions.remove(name),
    ]));
}
