// Who ran which command on which node, and how it ended: the view "Tasks", and a guest's card.

import {Answers} from "./answers.js";
import {query} from "./commands.js";
import {el} from "./dom.js";
import {formatDuration, formatTime} from "./format.js";
import {badge, card, notice, simpleTable} from "./widgets.js";

/** @type {Record<string, string>} */
const LEVELS = {running: "none", done: "well", refused: "none", interrupted: "reduced", unfinished: "reduced"};

const MOST_GUESTS = 3;

/** @param {Task} task */
function renderTask({verb, guests, details, user, node, started_at: began, ended_at: ended, result, remedy}) {
    const named = guests.slice(0, MOST_GUESTS).join(", ") + (guests.length > MOST_GUESTS ? ", …" : "");
    return [
        el("div", {}, `${verb} ${named} `, el("span", {class: "hint"}, details)),
        el("div", {}, badge(LEVELS[result] ?? "bad", result), remedy && el("small", {}, remedy)),
        formatTime(began), ended === null ? "–" : formatDuration(ended - began), `${user} on ${node}`,
    ];
}

/** @param {TaskList} list */
function renderTasks({tasks, unfinished}) {
    return el(
        "div", {class: "stack"},
        ...unfinished.map(({guest, verb, said, remedy}) => notice(
            "reduced", `${guest}: ${verb} is unfinished`, el("span", {}, `${said} (${remedy})`),
        )),
        simpleTable(["Command", "Result", "Started", "Time", "By"], tasks.map(renderTask), "No command has run yet."),
    );
}

/** @param {Answers} answers @param {string[]} options Those of kvmha tasks. */
export function tasksCard(answers, ...options) {
    const answer = answers.add(() => query("tasks", ...options));
    return {answer, element: card("Tasks", [answer.age()], answer.part(renderTasks))};
}

/** @returns {View} */
export function tasksView() {
    const answers = new Answers(), {answer, element} = tasksCard(answers, "--limit", "100");
    // A command without a guest leaves no mark in the cluster.
    answer.keptS = 60;
    return {
        element: el("div", {class: "cards"}, element),
        update: (status, {change}) => answer.follow([change, status.room.map(room => room.states)]),
        stop: () => answers.stop(),
    };
}
