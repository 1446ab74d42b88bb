// Commands on the page's node, always as lists of arguments, and as root where the user has administrative access.

/** @typedef {{code: number, out: string, error: string}} Result */

/**
 * Start a command.
 * @param {string[]} argv
 * @param {object} options Those of Cockpit's payload "stream".
 */
export function openCommand(argv, options = {}) {
    return cockpit.channel({payload: "stream", spawn: argv, superuser: "try", err: "message", ...options});
}

/**
 * Return why a command has ended, if it or Cockpit has said so.
 * @param {string[]} argv
 * @param {ChannelEnd} end
 */
export function describeEnd(argv, end) {
    const problem = end.problem === "not-found" ? "not installed" : end.problem || end["exit-signal"];
    return end.message?.trim().replace(/^kvmha: /gm, "") || (problem ? `${argv[0]}: ${problem}` : "");
}

/**
 * Run a command to its end, without input.
 * @param {string[]} argv
 * @param {object} options
 * @returns {Promise<Result>} The code is -1 for a command that has not exited by itself.
 */
export function run(argv, options = {}) {
    const channel = openCommand(argv, options);
    let out = "";
    channel.control({command: "done"});
    channel.addEventListener("message", (_event, text) => { out += text; });
    return new Promise(resolve => channel.addEventListener("close", (_event, end) => {
        resolve({code: end["exit-status"] ?? -1, out, error: describeEnd(argv, end)});
    }));
}

/**
 * Run kvmha with --json. Its exit code 1 often comes with an answer; the value is null where there is none.
 * @param {string[]} words
 * @returns {Promise<{value: any, error: string}>}
 */
export async function query(...words) {
    const {out, error} = await run(["kvmha", ...words, "--json"]);
    try {
        return {value: JSON.parse(out), error};
    } catch {
        return {value: null, error: error || "kvmha has printed no JSON"};
    }
}

/**
 * Pass on each line of a command that keeps running.
 * @param {string[]} argv
 * @param {(line: string) => void} onLine
 * @param {(reason: string) => void} onEnd
 * @returns {() => void} Ends the command; nothing is called after that.
 */
export function follow(argv, onLine, onEnd) {
    const channel = openCommand(argv);
    let rest = "", isStopped = false;
    channel.addEventListener("message", (_event, text) => {
        const lines = (rest + text).split("\n");
        rest = lines.pop() ?? "";
        for (const line of lines) if (!isStopped) onLine(line);
    });
    channel.addEventListener("close", (_event, end) => {
        if (!isStopped) onEnd(describeEnd(argv, end) || `${argv[0]} has ended`);
    });
    return () => {
        isStopped = true;
        channel.close("terminated");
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
