// The one way to a change. Invariant: what is started is the command that is shown, and its dry run has passed.

import {access} from "./access.js";
import {run} from "./commands.js";
import {openDialog} from "./dialog.js";
import {el, fill} from "./dom.js";
import {formatCommand} from "./format.js";
import {openJob} from "./job-dialog.js";
import {startJob} from "./jobs.js";
import {busy, button, hint, menu, notice} from "./widgets.js";

const TYPING_MS = 700;

/**
 * Return an action's button; without administrative access there is none.
 * @param {Action} action
 */
export function actionButton(action, kind = "secondary") {
    if (!access.isAdmin) return null;
    const element = button(action.label, () => openAction(action), kind);
    element.title = action.title;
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

/** @param {Field} field */
function renderField({name, label, value = "", hint: help, isRequired = false, isSwitch, choices}) {
    if (isSwitch) return el("label", {class: "switch"}, el("input", {type: "checkbox", name}), label);
    const input = choices
        ? el("select", {name}, ...choices.map(([choice, text]) => el("option", {value: choice}, text)))
        : el("input", {
            name, value, required: isRequired, autocomplete: "off", autocapitalize: "off", spellcheck: "false",
            // kvmha would take it for an option.
            pattern: "\\s*[^\\-\\s].*",
        });
    return el("label", {class: "field"}, el("span", {}, label), input, help && el("small", {}, help));
}

/**
 * Return the function that shows the dry run of a command; one runs at a time, and none is cut short.
 * @param {HTMLElement} place
 * @param {(argv: string[]) => void} onPassed
 */
function dryRunner(place, onPassed) {
    /** @type {string[] | null} */
    let wanted = null;
    let timer = 0, isRunning = false;
    /** @returns {Promise<void>} */
    async function start() {
        const argv = wanted;
        if (isRunning || !argv || !place.isConnected) return;
        isRunning = true;
        const {code, out, error} = await run([...argv, "--dry-run"], {err: "out"});
        isRunning = false;
        if (argv !== wanted) return start();
        const answer = el("pre", {tabindex: "0"}, (out + error).trim().replace(/^kvmha: /gm, ""));
        fill(place, code ? notice("bad", "Refused", answer) : notice("none", "Dry run", answer));
        if (!code) onPassed(argv);
    }
    return (/** @type {string[] | null} */ argv, /** @type {number} */ delayMs) => {
        wanted = argv;
        window.clearTimeout(timer);
        fill(place, argv ? busy("Asking what would happen…") : hint("Fill in the fields. None may begin with a dash."));
        timer = window.setTimeout(start, delayMs);
    };
}

/** @param {Action} action */
export function openAction(action) {
    /** @type {string[] | null} */
    let passed = null;
    let endangered = "";
    const inputs = (action.fields ?? []).map(renderField);
    const fields = el("form", {class: "fields", input: () => change(TYPING_MS), submit}, ...inputs);
    const command = el("code", {class: "command"}), answer = el("div", {class: "answer"}), question = el("span");
    const typed = el("input", {
        name: "confirm", autocomplete: "off", autocapitalize: "off", input: () => allow(passed),
    });
    const confirmation = el("label", {class: "field"}, question, typed);
    const start = el("button", {type: "submit"}, action.label);
    const footer = el("footer", {}, start, button("Cancel", () => dialog.close(), "link"));
    const {dialog} = openDialog(
        action.title, action.note && el("p", {}, action.note), fields, command, answer,
        el("form", {submit}, confirmation, footer),
    );
    const tryOut = dryRunner(answer, allow);

    /** @param {string[] | null} argv */
    function allow(argv) {
        passed = argv;
        start.disabled = !passed || (endangered !== "" && typed.value.trim() !== endangered);
    }

    /** @param {number} delayMs */
    function change(delayMs) {
        const values = Object.fromEntries([...new FormData(fields)].map(([name, text]) => [name, String(text).trim()]));
        const argv = ["kvmha", ...action.words(values)];
        endangered = action.losesDataOf?.(values) ?? "";
        command.textContent = formatCommand(argv);
        question.textContent = `Data can be lost. Type ${endangered} to confirm`;
        confirmation.hidden = !endangered;
        start.className = endangered ? "danger" : "primary";
        allow(null);
        tryOut(fields.checkValidity() ? argv : null, delayMs);
    }

    /** @param {Event} event */
    async function submit(event) {
        event.preventDefault();
        const argv = passed;
        if (start.disabled || !argv) return;
        allow(null);
        const {unit, error} = await startJob(argv);
        if (error) return fill(answer, notice("bad", "Not started", el("pre", {}, error)));
        dialog.close();
        openJob(action.title, unit);
    }

    change(0);
}
