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
export function formatAge(seconds) {
    if (seconds < 60) return "just now";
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

/**
 * Return a command as a person would type it into a shell. It is only shown.
 * @param {string[]} argv
 */
export function formatCommand(argv) {
    return argv.map(word => /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replace(/'/g, "'\\''")}'`).join(" ");
}
