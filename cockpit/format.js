// Numbers, times and commands as text.

/** @param {number | null} bytes */
export function formatBytes(bytes) {
    if (bytes === null) return "–";
    const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
    const amount = bytes / 1024 ** power;
    return `${Number(amount.toFixed(power && amount < 100 ? 1 : 0))} ${units[power]}`;
}

/** @param {number | null} mib */
export function formatMib(mib) {
    return formatBytes(mib === null ? null : mib * 1024 * 1024);
}

/** @param {number} number @param {string} noun */
export function formatCount(number, noun) {
    return `${number} ${noun}${number === 1 ? "" : "s"}`;
}

/** @param {number} seconds */
export function formatDuration(seconds) {
    if (seconds < 120) return `${seconds.toFixed(seconds < 10 ? 1 : 0)} s`;
    return seconds < 2 * 3600 ? `${Math.round(seconds / 60)} min` : `${(seconds / 3600).toFixed(1)} h`;
}

/** @param {number} seconds @param {number} nowS Less than this is no age. */
export function formatAge(seconds, nowS = 5) {
    if (seconds < nowS) return "just now";
    if (seconds < 60) return `${Math.floor(seconds)} s ago`;
    if (seconds < 2 * 3600) return `${formatCount(Math.floor(seconds / 60), "minute")} ago`;
    if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} hours ago`;
    return `${Math.floor(seconds / 86400)} days ago`;
}

/** @param {number} at Seconds since the epoch. */
export function formatTime(at) {
    const date = new Date(at * 1000);
    if (Number.isNaN(date.getTime())) return "–";
    return new Date(date.getTime() - date.getTimezoneOffset() * 60000).toISOString().slice(0, 19).replace("T", " ");
}

/** @param {string} path The file of an image has the first digits of its digest before its name. */
export function nameFile(path) {
    return path.replace(/^.*\/([0-9a-f]{16}-)?/, "");
}

/**
 * Return a command as a person would type it into a shell. It is only shown.
 * @param {string[]} argv
 */
export function formatCommand(argv) {
    return argv.map(word => /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replace(/'/g, "'\\''")}'`).join(" ");
}
