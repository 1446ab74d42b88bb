// Every command that the page can start, with its fields. Whether it may run is for kvmha to say.

/** @typedef {Record<string, string>} Values */

/**
 * Return name=value for those of these fields that are filled in.
 * @param {Values} values
 * @param {string[]} names
 */
const pairs = (values, ...names) => names.filter(name => values[name]).map(name => `${name}=${values[name]}`);

/**
 * Return --name for those of these switches that are on.
 * @param {Values} values
 * @param {string[]} names
 */
const switches = (values, ...names) => names.filter(name => values[name]).map(name => `--${name}`);

/** @param {Status} status @returns {Field[]} */
function poolField({pools = []}) {
    return pools.length > 1 ? [{name: "pool", label: "Pool", choices: pools.map(({name}) => [name, name])}] : [];
}

const NAME = {name: "name", label: "Name", isRequired: true};
const STOPPED = {name: "stopped", label: "Do not start it", isSwitch: true};

/** @param {Status} status @returns {Action} */
export const createGuest = status => ({
    label: "Create",
    title: "New guest",
    fields: [
        NAME,
        {name: "image", label: "Disk image", isRequired: true, hint: "A file on this node, such as a cloud image"},
        {name: "user-data", label: "cloud-init file", hint: "Optional: user-data on this node"},
        {name: "memory", label: "Memory", value: "2G", isRequired: true},
        {name: "vcpu", label: "Processors", value: "2", isRequired: true},
        {name: "disk", label: "Disk size", value: "20G", isRequired: true},
        ...poolField(status),
        {name: "network", label: "Bridge", hint: "Such as br0, or none"},
        {name: "firmware", label: "Firmware", choices: [["", "Default"], ["bios", "BIOS"], ["uefi", "UEFI"]]},
        STOPPED,
    ],
    words: values => [
        "guest", "create", values.name,
        ...pairs(values, "image", "user-data", "memory", "vcpu", "disk", "pool", "network", "firmware"),
        ...switches(values, "stopped"),
    ],
});

/** @param {string} guest @returns {Action} */
export const start = guest => ({label: "Start", title: `Start ${guest}`, words: () => ["guest", "start", guest]});

/** @param {string} guest @returns {Action} */
export const pause = guest => ({label: "Pause", title: `Pause ${guest}`, words: () => ["guest", "pause", guest]});

/** @param {string} guest @returns {Action} */
export const resume = guest => ({label: "Resume", title: `Resume ${guest}`, words: () => ["guest", "resume", guest]});

/** @param {string} label @param {string} guest @returns {Action} */
const shutDown = (label, guest) => ({
    label,
    title: `${label} ${guest}`,
    fields: [{name: "force", label: "Cut its power, without a shutdown", isSwitch: true}],
    words: values => ["guest", label.toLowerCase(), guest, ...switches(values, "force")],
    losesDataOf: values => values.force ? guest : "",
});

/** @param {string} guest */
export const stop = guest => shutDown("Stop", guest);

/** @param {string} guest */
export const restart = guest => shutDown("Restart", guest);

/** @param {string} guest @param {string[]} targets @returns {Action} */
export const migrate = (guest, targets) => ({
    label: "Migrate",
    title: `Migrate ${guest}`,
    fields: [
        {name: "node", label: "To", choices: ["", ...targets].map(node => [node, node || "Where there is most room"])},
        {name: "cold", label: "Shut it down, and start it there", isSwitch: true},
    ],
    words: values => ["migrate", guest, ...values.node ? [values.node] : [], ...switches(values, "cold")],
});

/** @param {string} guest @param {Status} status @returns {Action} */
export const clone = (guest, status) => ({
    label: "Clone",
    title: `Clone ${guest}`,
    fields: [
        NAME, ...poolField(status),
        {name: "keep-identity", label: "Keep its host name, machine-id and ssh keys", isSwitch: true}, STOPPED,
    ],
    words: values => [
        "guest", "clone", guest, values.name, ...pairs(values, "pool"), ...switches(values, "keep-identity", "stopped"),
    ],
});

/** @param {string} guest @returns {Action} */
export const remove = guest => ({
    label: "Remove", title: `Remove ${guest}`, words: () => ["guest", "remove", guest], losesDataOf: () => guest,
});

/** @param {string} guest @returns {Action} */
export const resize = guest => ({
    label: "Resize",
    title: `Change the size of ${guest}`,
    note: "An empty field stays as it is.",
    fields: [{name: "memory", label: "Memory", hint: "Such as 4G"}, {name: "vcpu", label: "Processors"}],
    words: values => ["guest", "set", guest, ...pairs(values, "memory", "vcpu")],
});

/** @param {string} guest @param {Status} status @returns {Action} */
export const addDisk = (guest, status) => ({
    label: "Add disk",
    title: `Add a disk to ${guest}`,
    fields: [{name: "size", label: "Size", hint: "Such as 100G", isRequired: true}, ...poolField(status)],
    words: values => ["disk", "add", guest, values.size, ...pairs(values, "pool")],
});

/** @param {string} guest @param {string} disk @returns {Action} */
export const growDisk = (guest, disk) => ({
    label: "Grow",
    title: `Grow ${disk} of ${guest}`,
    fields: [{name: "size", label: "New size", hint: "Such as 60G, or so much more: +10G", isRequired: true}],
    words: values => ["disk", "grow", guest, disk, values.size],
});

/** @param {string} guest @param {string} disk @returns {Action} */
export const removeDisk = (guest, disk) => ({
    label: "Remove",
    title: `Remove ${disk} from ${guest}`,
    words: () => ["disk", "remove", guest, disk],
    losesDataOf: () => guest,
});

/** @param {string} guest @returns {Action} */
export const snapshot = guest => ({
    label: "Make snapshot", title: `Make a snapshot of ${guest}`, words: () => ["snapshot", "create", guest],
});

/** @param {string} guest @param {string} id @param {string} time @returns {Action} */
export const restoreSnapshot = (guest, id, time) => ({
    label: "Restore",
    title: `Restore ${guest} to the snapshot of ${time}`,
    note: "The guest is stopped, and what it has written since then is lost.",
    words: () => ["snapshot", "restore", guest, id, "--confirm", guest],
    losesDataOf: () => guest,
});

/** @param {string} guest @param {string} id @param {string} time @returns {Action} */
export const removeSnapshot = (guest, id, time) => ({
    label: "Remove",
    title: `Remove the snapshot of ${time}`,
    words: () => ["snapshot", "remove", guest, id],
    losesDataOf: () => guest,
});

/** @param {string} guest @returns {Action} */
export const backUp = guest => ({label: "Back up", title: `Back up ${guest}`, words: () => ["backup", "run", guest]});

/** @param {string} guest @param {string} id @param {string} time @returns {Action} */
export const restoreBackup = (guest, id, time) => ({
    label: "Restore",
    title: `Restore ${guest} from the backup of ${time}`,
    note: "What the guest has written since then is lost. Stop it first.",
    words: () => ["backup", "restore", guest, "--id", id, "--confirm", guest],
    losesDataOf: () => guest,
});

/** @param {string} guest @param {string} id @param {string} time @returns {Action} */
export const restoreAsNew = (guest, id, time) => ({
    label: "Restore as new guest",
    title: `A second guest from the backup of ${time}`,
    fields: [NAME, {name: "network", label: "Bridge", value: "none", hint: "It may have the first guest's addresses"}],
    words: values => ["backup", "restore", guest, ...pairs(values, "network"), "--id", id, "--new", values.name],
});

/** @param {string} node @returns {Action} */
export const drain = node => ({
    label: "Drain",
    title: `Move all guests away from ${node}`,
    fields: [{name: "cold", label: "Shut down guests that cannot migrate live", isSwitch: true}],
    words: values => ["drain", node, ...switches(values, "cold")],
});

/** @param {string} node @returns {Action} */
export const undrain = node => ({label: "Undrain", title: `Use ${node} again`, words: () => ["undrain", node]});

/** @param {string} node Empty for all. @returns {Action} */
export const update = node => ({
    label: node ? "Update" : "Update all",
    title: node ? `Update the packages of ${node}` : "Update the packages of all nodes",
    fields: node ? [] : [{name: "continue", label: "Go on with the update that has stopped", isSwitch: true}],
    words: values => ["update", "run", ...node ? ["--node", node] : [], ...switches(values, "continue")],
});
