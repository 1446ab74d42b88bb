// Commands that change something. Each runs as a transient unit of systemd, and so goes on when the tab is closed.

import {access} from "./access.js";
import {PROGRAMS, describeEnd, follow, openCommand, readLines, run} from "./commands.js";
import {formatCommand} from "./format.js";

const PREFIX = "kvmha-page-";

const NOT_ENDED = "0", EXITED = "1"; // ExecMainCode, as si_code of waitid(2)

const PIECE_BYTES = 1 << 16;

/** So much input is on its way at most: Cockpit keeps all that it is sent in memory. start-job counts each 4 MiB. */
const AHEAD_BYTES = 12 << 20;

/** Sends "change" when the list or an upload has changed, and "end" when a job has ended. */
export const jobEvents = new EventTarget();

/** @type {Job[]} */
export let jobs = [];

/**
 * By unit, the input that this tab is still sending.
 * @type {Map<string, {passed: number, size: number}>}
 */
export const uploads = new Map();

let timer = 0, round = 0;

/**
 * Start a command as a job; `interruptJob` cancels it.
 * @param {string[]} argv
 * @param {string | Blob} [input] Its standard input: a password, a key, or a file of any size. It is stored nowhere.
 *     The job is interrupted if the tab is closed before it has all.
 * @returns {Promise<{unit: string, error: string}>} As soon as it runs.
 */
export async function startJob(argv, input = "") {
    const name = `${PREFIX}${Date.now()}`, unit = `${name}.service`;
    const words = [
        "--quiet", `--description=${formatCommand(argv)}`, "--uid=root",
        `--property=SyslogIdentifier=${name}.service`, "--property=SyslogLevelPrefix=no",
        // The unit keeps the exit code until it is dismissed; a refusal is no failed service of this host.
        "--remain-after-exit", "--property=SuccessExitStatus=1 2 130",
        "--setenv=PYTHONUNBUFFERED=1", `--setenv=SUDO_USER=${access.user}`, "--",
        // systemd would put variables in the place of $NAME.
        ...argv.map(word => word.split("$").join("$$")),
    ];
    const {code, error} = input
        ? await startWithInput(unit, words, new Blob([input]))
        : await run(["systemd-run", `--unit=${unit}`, ...words], {superuser: "require"});
    if (code) return {unit: "", error: error || "systemd-run has failed"};
    jobs = [...jobs, {unit, command: formatCommand(argv), code: null}];
    readJobs();
    return {unit, error: ""};
}

/**
 * Start a unit, and go on sending its input.
 * @param {string} unit
 * @param {string[]} words For systemd-run.
 * @param {Blob} input
 * @returns {Promise<{code: number, error: string}>}
 */
function startWithInput(unit, words, input) {
    const argv = [`${PROGRAMS}/start-job`, unit, String(input.size), ...words];
    const channel = openCommand(argv, {binary: true, superuser: "require"});
    let sent = 0, sending = Promise.resolve();
    /** @param {number} until */
    async function send(until) {
        const bytes = new Uint8Array(await input.slice(sent, until).arrayBuffer());
        for (let at = 0; at < bytes.length && channel.valid; at += PIECE_BYTES) {
            channel.send(bytes.subarray(at, at + PIECE_BYTES));
        }
        sent = until;
    }
    return new Promise(resolve => {
        readLines(channel, line => {
            const passed = Number(line);
            uploads.set(unit, {passed, size: input.size});
            resolve({code: 0, error: ""});
            jobEvents.dispatchEvent(new Event("change"));
            // A file that has changed or gone cannot be read.
            sending = sending.then(() => send(passed + AHEAD_BYTES)).catch(() => channel.close("terminated"));
        });
        channel.addEventListener("close", (_event, end) => {
            uploads.delete(unit);
            resolve({code: 1, error: describeEnd(argv, end)});
            jobEvents.dispatchEvent(new Event("change"));
        });
    });
}

/** Read the jobs of this node, and go on with that while one runs and the page is seen. */
export async function readJobs() {
    const own = ++round;
    window.clearTimeout(timer);
    if (cockpit.hidden) return;
    const properties = "--property=Id,Description,ActiveState,ExecMainCode,ExecMainStatus";
    const {code, out} = await run(["systemctl", "show", properties, `${PREFIX}*`]);
    if (own !== round) return;
    const running = jobs.filter(job => job.code === null);
    if (!code) jobs = parseJobs(out);
    jobEvents.dispatchEvent(new Event("change"));
    if (running.some(old => !jobs.some(job => job.unit === old.unit && job.code === null))) {
        jobEvents.dispatchEvent(new Event("end"));
    }
    if (jobs.some(job => job.code === null)) timer = window.setTimeout(readJobs, 1000);
}

/** @param {string} text @returns {Job[]} */
function parseJobs(text) {
    return text.split("\n\n")
        .map(block => Object.fromEntries(block.split("\n").map(line => line.split(/=(.*)/s, 2))))
        .filter(unit => unit.Id && unit.ActiveState !== "inactive")
        .map(unit => ({
            unit: unit.Id,
            command: unit.Description,
            code: unit.ExecMainCode === NOT_ENDED
                ? null
                : Number(unit.ExecMainStatus) + (unit.ExecMainCode === EXITED ? 0 : 128),
        }))
        .sort((one, other) => one.unit.localeCompare(other.unit));
}

/**
 * Pass on all that a job has printed, and will print.
 * @param {string} unit
 * @param {(line: string) => void} onLine
 */
export function followJob(unit, onLine) {
    const argv = ["journalctl", `--identifier=${unit}`, "--follow", "--lines=all", "--output=cat", "--all", "--quiet"];
    return follow(argv, onLine, onLine);
}

/**
 * Do what Ctrl-C does.
 * @param {string} unit
 */
export function interruptJob(unit) {
    return run(["systemctl", "kill", "--signal=SIGINT", "--kill-who=main", unit]);
}

/**
 * Forget a job that has ended; the journal keeps its lines.
 * @param {string} unit
 */
export async function dismissJob(unit) {
    await run(["systemctl", "stop", unit]);
    await run(["systemctl", "reset-failed", unit]);
    await readJobs();
}
