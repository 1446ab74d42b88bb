// Commands on the page's node, always as lists of arguments, and as root where the user has administrative access.
// Every user of the node can read arguments: a secret goes by standard input.

import {access, describeLimit} from "./access.js";

export const PROGRAMS = "/usr/libexec/cockpit-kvmha";

/** @typedef {{code: number, out: string, error: string}} Result */

/**
 * Start a command, in the working folder of a job. A watcher's kvmha answers the questions of kvmha/cli/watcher.py.
 * @param {string[]} argv
 * @param {object} options Those of Cockpit's payload "stream".
 */
export function openCommand(argv, options = {}) {
    const isAsked = access.isWatcher && argv[0] === "kvmha";
    const spawn = isAsked ? ["sudo", "--non-interactive", `${PROGRAMS}/ask`, ...argv.slice(1)] : argv;
    const environ = [`SUDO_USER=${access.user}`, "PYTHONUNBUFFERED=1"];
    return cockpit.channel({
        payload: "stream", spawn, directory: "/", environ, superuser: "try", err: "message", ...options,
    });
}

/**
 * Return why a command has ended, if it or Cockpit has said so.
 * @param {string[]} argv
 * @param {ChannelEnd} end
 */
export function describeEnd(argv, end) {
    if (end.problem === "access-denied" && !access.isAdmin) return describeLimit("such commands");
    const problem = end.problem === "not-found" ? "not installed" : end.problem || end["exit-signal"];
    return withoutPrefix(end.message ?? "") || (problem ? `${argv[0]}: ${problem}` : "");
}

/**
 * Return what a command has printed, without the program's name before its errors (PREFIX in errors.py).
 * @param {string} output
 */
export function withoutPrefix(output) {
    return output.trim().replace(/^kvmha: /gm, "");
}

/**
 * Run a command to its end.
 * @param {string[]} argv
 * @param {{input?: string, signal?: AbortSignal} & Record<string, unknown>} options `input` is its standard input, such
 *     as a password; a file is for `startJob`. `signal` ends it. The others are for `openCommand`.
 * @returns {Promise<Result>} The code is -1 for a command that has not exited by itself.
 */
export function run(argv, {input = "", signal, ...options} = {}) {
    if (signal?.aborted) return Promise.resolve({code: -1, out: "", error: `${argv[0]}: cancelled`});
    const channel = openCommand(argv, options), cancel = () => channel.close("cancelled");
    let out = "";
    if (input) channel.send(input);
    channel.control({command: "done"});
    channel.addEventListener("message", (_event, text) => { out += text; });
    signal?.addEventListener("abort", cancel);
    return new Promise(resolve => channel.addEventListener("close", (_event, end) => {
        signal?.removeEventListener("abort", cancel);
        resolve({code: end["exit-status"] ?? -1, out, error: describeEnd(argv, end)});
    }));
}

/**
 * Run kvmha with --json. Its exit code 1 often comes with an answer; the value is null where there is none.
 * @param {string[]} words
 */
export function query(...words) {
    return queryWith({}, ...words);
}

/**
 * Do the same with the options of `run`.
 * @param {{input?: string, signal?: AbortSignal}} options
 * @param {string[]} words
 * @returns {Promise<{value: any, error: string}>}
 */
export async function queryWith(options, ...words) {
    const {out, error} = await run(["kvmha", ...words, "--json"], options);
    try {
        const value = JSON.parse(out);
        return {value: value?.refusal ? null : value, error};
    } catch {
        return {value: null, error: error || "kvmha has printed no JSON"};
    }
}

/**
 * Pass on each line that a command prints.
 * @param {Channel} channel
 * @param {(line: string) => void} onLine
 */
export function readLines(channel, onLine) {
    let rest = "";
    channel.addEventListener("message", (_event, data) => {
        // Of a binary channel only digits are read.
        const lines = (typeof data === "string" ? data : new TextDecoder().decode(data)).split("\n");
        lines[0] = rest + lines[0];
        rest = lines.pop() ?? "";
        lines.forEach(line => onLine(line));
    });
}

/**
 * Do the same for a command that keeps running.
 * @param {string[]} argv
 * @param {(line: string) => void} onLine
 * @param {(reason: string) => void} onEnd
 * @returns {() => void} Ends the command; nothing is called after that.
 */
export function follow(argv, onLine, onEnd) {
    const channel = openCommand(argv);
    let isStopped = false;
    readLines(channel, line => isStopped || onLine(line));
    channel.addEventListener("close", (_event, end) => {
        if (!isStopped) onEnd(describeEnd(argv, end) || `${argv[0]} has ended`);
    });
    return () => {
        isStopped = true;
        channel.close("terminated");
    };
}

/**
 * Start a command that answers each line of JSON with one, and ends with its input.
 * @param {string[]} argv
 */
export function converse(argv) {
    const channel = openCommand(argv, {superuser: "require"});
    const waiting = /** @type {((answer: any) => void)[]} */ ([]);
    let last = /** @type {object | null} */ (null);
    readLines(channel, line => waiting.shift()?.(JSON.parse(line)));
    channel.addEventListener("close", (_event, end) => {
        last = {error: describeEnd(argv, end) || `${argv[0]} has ended`, isEnded: true};
        for (const resolve of waiting.splice(0)) resolve(last);
    });
    return {
        /**
         * Return the answer to a request; without one, the line that comes unasked.
         * @param {object} [request]
         * @returns {Promise<any>}
         */
        ask: request => new Promise(resolve => {
            if (last) return resolve(last);
            waiting.push(resolve);
            if (request) channel.send(`${JSON.stringify(request)}\n`);
        }),
        end: () => channel.close("terminated"),
    };
}

/**
 * Do the same with kvmha --watch --json, and start it again a while after it has ended.
 * @param {string[]} words
 * @param {(value: any) => void} onValue
 * @param {(reason: string) => void} onEnd
 */
export function watch(words, onValue, onEnd) {
    let stop = () => {}, timer = 0;
    const start = () => {
        stop = follow(["kvmha", ...words, "--watch", "--json"], line => onValue(JSON.parse(line)), reason => {
            timer = window.setTimeout(start, 15000);
            onEnd(reason);
        });
    };
    start();
    return () => {
        window.clearTimeout(timer);
        stop();
    };
}
