// The one way to a change. Invariant: what is started is the command that is shown, and its dry run has passed.

import {access} from "./access.js";
import {query, run, withoutPrefix} from "./commands.js";
import {openDialog} from "./dialog.js";
import {el, fill} from "./dom.js";
import {renderFields} from "./fields.js";
import {formatCommand} from "./format.js";
import {openJob} from "./job-dialog.js";
import {startJob} from "./jobs.js";
import {busy, button, hint, menu, notice} from "./widgets.js";

/** @typedef {{argv: string[], input: string | File, guest: string}} Order */

const TYPING_MS = 700;

/**
 * Return an action's button; without administrative access there is none.
 * @param {Action | (() => Action)} action A function is called again at the click.
 */
export function actionButton(action, kind = "secondary") {
    if (!access.isAdmin) return null;
    const make = () => typeof action === "function" ? action() : action, {label, title} = make();
    const element = button(label, () => openAction(make()), kind);
    element.title = title;
    return element;
}

/**
 * Do the same for several.
 * @param {string} label
 * @param {() => Action[]} listActions
 */
export function actionMenu(label, listActions) {
    return access.isAdmin && menu(label, () => listActions().map(action => [action.label, () => openAction(action)]));
}

/**
 * Return the function that shows the dry run of a command; one runs at a time, and none is cut short.
 * @param {HTMLElement} place
 * @param {(order: Order) => void} onPassed
 */
function dryRunner(place, onPassed) {
    let wanted = /** @type {Order | string} */ (""), timer = 0, isRunning = false;
    /** @returns {Promise<void>} */
    async function start() {
        const order = wanted;
        if (isRunning || typeof order === "string" || !place.isConnected) return;
        isRunning = true;
        const input = typeof order.input === "string" ? order.input : "";
        const {code, out, error} = await run([...order.argv, "--dry-run"], {err: "out", input});
        isRunning = false;
        if (order !== wanted) return start();
        const answer = el("pre", {tabindex: "0"}, withoutPrefix(out + error));
        fill(place, code ? notice("bad", "Refused", answer) : notice("none", "Dry run", answer));
        if (!code) onPassed(order);
    }
    /** The order is a text where there is nothing to try. */
    return (/** @type {Order | string} */ order, /** @type {number} */ delayMs) => {
        wanted = order;
        window.clearTimeout(timer);
        fill(place, typeof order === "string" ? hint(order) : busy("Asking what would happen…"));
        timer = window.setTimeout(start, delayMs);
    };
}

/** @param {Action} action */
export async function openAction(action) {
    const cancel = button("Cancel", () => dialog.close(), "link");
    const {dialog, body} = openDialog(action.title, busy("Reading the choices…"), el("footer", {}, cancel));
    const lists = action.lists ? await Promise.all(action.lists.map(words => query(...words))) : [];
    const failed = lists.find(list => list.value === null), {fields = []} = action;
    if (failed) return fill(body, notice("bad", "Not read", el("pre", {}, failed.error)), el("footer", {}, cancel));
    const own = typeof fields === "function" ? fields(...lists.map(list => list.value)) : fields;
    fill(body, action.note && el("p", {}, action.note), ...renderForm(action, own, cancel, () => dialog.close()));
    /** @type {HTMLElement} */ (body.querySelector(":is(input, select):not([name=confirm])") ?? cancel).focus();
}

/** @param {Action} action @param {Field[]} fields @param {HTMLElement} cancel @param {() => void} close */
function renderForm(action, fields, cancel, close) {
    let passed = /** @type {Order | null} */ (null), endangered = "";
    const {elements, read} = renderFields(fields);
    const form = el("form", {class: "fields", input: () => change(TYPING_MS), submit}, ...elements);
    const command = el("code", {class: "command"}), answer = el("div", {class: "answer"}), question = el("span");
    const typed = el("input", {
        name: "confirm", autocomplete: "off", autocapitalize: "off", input: () => allow(passed),
    });
    const confirmation = el("label", {class: "field"}, question, typed);
    const start = el("button", {type: "submit"}, action.submit ?? action.label), tryOut = dryRunner(answer, allow);

    /** @param {Order | null} order */
    function allow(order) {
        passed = order;
        start.disabled = !passed || (endangered !== "" && typed.value.trim() !== endangered);
    }

    /** @param {number} delayMs */
    function change(delayMs) {
        const {values, file} = read(), argv = ["kvmha", ...action.words(values, file)];
        const order = {argv, input: action.input?.(values, file) ?? "", guest: action.makesGuest?.(values) ?? ""};
        endangered = action.losesDataOf?.(values) ?? "";
        command.textContent = formatCommand(argv);
        question.textContent = `Data can be lost. Type ${endangered} to confirm`;
        confirmation.hidden = !endangered;
        start.className = endangered ? "danger" : "primary";
        allow(null);
        if (!form.checkValidity()) tryOut("Fill in the fields. None may begin with a dash.", 0);
        else tryOut(action.isUnchanged?.(values) ? "Change a field." : order, delayMs);
    }

    /** @param {Event} event */
    async function submit(event) {
        event.preventDefault();
        const order = passed;
        if (start.disabled || !order) return;
        allow(null);
        const {unit, error} = await startJob(order.argv, order.input);
        if (error) return fill(answer, notice("bad", "Not started", el("pre", {}, error)));
        close();
        openJob(action.title, unit, order.guest);
    }

    change(0);
    return [form, command, answer, el("form", {submit}, confirmation, el("footer", {}, start, cancel))];
}
