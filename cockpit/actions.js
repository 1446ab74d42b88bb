// The commands that the page can start, with their fields; new-guest.js and device-actions.js have the others.
// Whether one may run is for kvmha to say.

import {formatBytes} from "./format.js";

/**
 * Return name=value for those of these fields that are filled in.
 * @param {Values} values
 * @param {string[]} names
 */
export function pairs(values, ...names) {
    return names.filter(name => values[name]).map(name => `${name}=${values[name]}`);
}

/**
 * Return --name for those of these switches that are on.
 * @param {Values} values
 * @param {string[]} names
 */
export const switches = (values, ...names) => names.filter(name => values[name]).map(name => `--${name}`);

/** @param {Status} status @returns {Field[]} */
export function poolField({pools = []}) {
    const choices = pools.map(({name, size, used_percent: used}) => [
        name, size && used !== null ? `${name} (${formatBytes(size * (1 - used / 100))} free)` : name,
    ]);
    return pools.length ? [{name: "pool", label: "Pool", choices: [["", "Default"], ...choices]}] : [];
}

export const NAME = {name: "name", label: "Name", isRequired: true};
export const STOPPED = {name: "stopped", label: "Do not start it", type: "checkbox"};

/** @type {Field} */
const FORCE = {name: "force", label: "Cut its power, without a shutdown", type: "checkbox"};

/** @type {Field[]} */
export const LOGIN = [
    {name: "user", label: "User", hint: "By default the one that the image has"},
    {name: "password", label: "Password", type: "password"},
    {name: "ssh-key", label: "Public ssh key", hint: "ssh-ed25519 AAAA…"},
    {name: "address", label: "Address", hint: "Such as 192.0.2.7/24, or dhcp"},
    {name: "gateway", label: "Gateway", isShown: values => Boolean(values.address)},
    {name: "dns", label: "Name servers", isShown: values => Boolean(values.address)},
];

/** @param {Values} values */
export const loginWords = values => [
    ...pairs(values, "user", "ssh-key", "address", "gateway", "dns"), ...values.password ? ["password-file=-"] : [],
];

/** @param {Values} values */
export const loginInput = values => values.password ? `${values.password}\n` : "";

/** @param {RemedyCommand} command @param {string} sentence @returns {Action} */
export const followRemedy = ({words, confirm}, sentence) => ({
    label: "Run",
    title: "Remedy",
    note: sentence,
    fields: confirm ? [{name: "confirmed", label: "Name, to confirm", hint: confirm}] : [],
    words: values => [...words, ...values.confirmed ? ["--confirm", values.confirmed] : []],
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
    fields: [FORCE],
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
        {name: "node", label: "To", choices: ["", ...targets].map(node => [node, node || "Where most memory is free"])},
        {name: "cold", label: "Shut it down, and start it there", type: "checkbox"},
        {name: "cut-power", label: "For that, cut its power without a shutdown", type: "checkbox"},
    ],
    words: values => ["migrate", guest, ...values.node ? [values.node] : [], ...switches(values, "cold", "cut-power")],
    losesDataOf: values => values["cut-power"] ? guest : "",
});

/** @param {string} guest @param {Status} status @returns {Action} */
export const clone = (guest, status) => ({
    label: "Clone",
    title: `Clone ${guest}`,
    fields: [
        NAME, ...poolField(status),
        {name: "keep-identity", label: "Keep its host name, machine-id and ssh keys", type: "checkbox"}, STOPPED,
        ...LOGIN.map(field => ({...field, group: "Login and address, for a guest with cloud-init"})),
    ],
    words: values => [
        "guest", "clone", guest, values.name, ...pairs(values, "pool"), ...loginWords(values),
        ...switches(values, "keep-identity", "stopped"),
    ],
    input: loginInput,
    makesGuest: values => values.name,
});

/** @param {string} guest @returns {Action} */
export const setLogin = guest => ({
    label: "Login and address",
    title: `Give ${guest} another login or address`,
    note: "It has to be stopped, and its cloud-init sets them at the next start. An empty field stays as it is.",
    fields: LOGIN,
    isUnchanged: values => !loginWords(values).length,
    words: values => ["guest", "set", guest, ...loginWords(values)],
    input: loginInput,
});

/** @param {string} guest @returns {Action} */
export const remove = guest => ({
    label: "Remove",
    title: `Remove ${guest}`,
    fields: [FORCE],
    words: values => ["guest", "remove", guest, ...switches(values, "force"), "--confirm", guest],
    losesDataOf: () => guest,
});

/** @param {string} guest @returns {Action} */
export const resize = guest => ({
    label: "Resize",
    title: `Change the size of ${guest}`,
    note: "An empty field stays as it is.",
    fields: [{name: "memory", label: "Memory", hint: "Such as 4G"}, {name: "vcpu", label: "Processors"}],
    isUnchanged: values => !values.memory && !values.vcpu,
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
    label: "Make snapshot",
    title: `Make a snapshot of ${guest}`,
    fields: [
        {name: "name", label: "Name", hint: "Optional, such as before-upgrade"},
        {name: "note", label: "Note", hint: "Optional"},
    ],
    words: values => [
        "snapshot", "create", guest,
        ...["name", "note"].flatMap(name => values[name] ? [`--${name}`, values[name]] : []),
    ],
});

const WITH_DEFINITION = {
    name: "with-definition", label: "Also its definition, UEFI variables and TPM of that time", type: "checkbox",
};

/** @param {string} guest @param {Copy} copy @param {string} title @returns {Action} */
export const restoreSnapshot = (guest, {id, has_definition: hasDefinition}, title) => ({
    label: "Restore",
    title: `Restore ${guest} to ${title}`,
    note: "The guest is stopped. Its present state is kept as a snapshot for 3 days.",
    fields: hasDefinition ? [WITH_DEFINITION] : [],
    words: values => ["snapshot", "restore", guest, id, ...switches(values, "with-definition"), "--confirm", guest],
    losesDataOf: () => guest,
});

/** @param {string} guest @param {string} id @param {string} title @returns {Action} */
export const removeSnapshot = (guest, id, title) => ({
    label: "Remove", title: `Remove ${title}`, words: () => ["snapshot", "remove", guest, id], losesDataOf: () => guest,
});

/** @param {string} guest @returns {Action} */
export const backUp = guest => ({label: "Back up", title: `Back up ${guest}`, words: () => ["backup", "run", guest]});

/** @param {string} guest @param {string} id @param {string} time @returns {Action} */
export const restoreBackup = (guest, id, time) => ({
    label: "Restore",
    title: `Restore ${guest} from the backup of ${time}`,
    note: "Stop the guest first. Its present state is kept for 3 days, if it can have a snapshot.",
    words: () => ["backup", "restore", guest, "--id", id, "--confirm", guest],
    losesDataOf: () => guest,
});

/** @param {string} guest @param {string} id @param {string} time @returns {Action} */
export const restoreAsNew = (guest, id, time) => ({
    label: "Restore as new guest",
    title: `A second guest from the backup of ${time}`,
    lists: [["guest", "bridges"]],
    fields: (/** @type {BridgeList} */ {common}) => [NAME, {
        name: "network", label: "Bridge", hint: "It may have the first guest's addresses",
        choices: [["none", "No network"], ...common.map(name => [name, name])],
    }],
    words: values => ["backup", "restore", guest, ...pairs(values, "network"), "--id", id, "--new", values.name],
});

/** @param {string} node @returns {Action} */
export const drain = node => ({
    label: "Drain",
    title: `Move all guests away from ${node}`,
    fields: [{name: "cold", label: "Shut down guests that cannot migrate live", type: "checkbox"}],
    words: values => ["drain", node, ...switches(values, "cold")],
});

/** @param {string} node @returns {Action} */
export const undrain = node => ({label: "Undrain", title: `Use ${node} again`, words: () => ["undrain", node]});

/** @param {string} node Empty for all. @returns {Action} */
export const update = node => ({
    label: node ? "Update" : "Update all",
    title: node ? `Update the packages of ${node}` : "Update the packages of all nodes",
    fields: node ? [] : [{name: "continue", label: "Go on with the update that has stopped", type: "checkbox"}],
    words: values => ["update", "run", ...node ? ["--node", node] : [], ...switches(values, "continue")],
});
