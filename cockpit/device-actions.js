// The commands that change a guest's network interfaces, drives, boot order, limits and fields.

import {pairs, switches} from "./actions.js";
import {nameFile} from "./format.js";

const BRIDGES = ["guest", "bridges"];

/**
 * Return the fields "network" and "vlan"; the bridges that all nodes have come first.
 * @param {BridgeList} list
 * @param {{hasNone?: boolean, bridge?: string, vlan?: number}} options
 * @returns {Field[]}
 */
export function portFields({bridges}, {hasNone = false, bridge, vlan}) {
    const choices = [...bridges].sort((one, other) => one.missing_on.length - other.missing_on.length).map(
        ({name, missing_on: lacking}) => [name, lacking.length ? `${name} (missing on ${lacking.join(", ")})` : name],
    );
    if (bridge && !bridges.some(({name}) => name === bridge)) choices.push([bridge, `${bridge} (not on this node)`]);
    if (hasNone) choices.push(["none", "No network"]);
    return [
        {name: "network", label: "Bridge", value: bridge, choices, isRequired: true},
        {
            name: "vlan", label: "VLAN", value: vlan ? String(vlan) : "", hint: "Optional: 1 to 4094",
            isShown: values => values.network !== "none",
        },
    ];
}

/** @param {string} guest @returns {Action} */
export const addInterface = guest => ({
    label: "Add interface",
    title: `Add a network interface to ${guest}`,
    lists: [BRIDGES],
    fields: bridges => [
        ...portFields(bridges, {}),
        {name: "model", label: "Model", choices: [["", "Default"], ["virtio", "virtio"], ["e1000e", "e1000e"]]},
        {name: "mac", label: "MAC address", hint: "Optional; by default a new one"},
    ],
    words: values => ["guest", "nic", guest, "add", values.network, ...pairs(values, "vlan", "model", "mac")],
});

/** @param {string} guest @param {NetworkInterface} own @returns {Action} */
export const changeInterface = (guest, {mac, bridge, vlan}) => ({
    label: "Change",
    title: `Plug ${mac} into another bridge or VLAN`,
    lists: [BRIDGES],
    fields: bridges => portFields(bridges, {bridge, vlan}),
    words: values => [
        "guest", "nic", guest, "set", mac, values.network,
        ...values.vlan || vlan ? [`vlan=${values.vlan || "none"}`] : [],
    ],
});

/** @param {string} guest @param {string} mac @returns {Action} */
export const removeInterface = (guest, mac) => ({
    label: "Remove", title: `Remove ${mac} from ${guest}`, words: () => ["guest", "nic", guest, "remove", mac],
});

const FORCE = {name: "force", label: "Also if the guest has locked the tray", type: "checkbox"};

/** @param {string} guest @param {string} drive Empty for a guest that has none. @returns {Action} */
export const insert = (guest, drive) => ({
    label: "Insert",
    title: `Insert an image into ${drive || "a new drive"} of ${guest}`,
    lists: [["image", "list"]],
    fields: (/** @type {ImageList} */ {images}) => [
        {
            name: "image", label: "Image", hint: "The tab Images adds more",
            choices: [...images.filter(({kind}) => kind === "iso").map(({name}) => [name, name]), ["", "A file…"]],
        },
        {name: "path", label: "Its path", hint: "On all nodes", isRequired: true, isShown: values => !values.image},
        {name: "boot-once", label: "Boot from it at the next start, once", type: "checkbox"}, FORCE,
    ],
    words: values => [
        "guest", "cdrom", guest, values.image || values.path, ...drive ? ["--drive", drive] : [],
        ...switches(values, "boot-once", "force"),
    ],
});

/** @param {string} guest @param {string} drive @returns {Action} */
export const eject = (guest, drive) => ({
    label: "Eject",
    title: `Eject ${drive} of ${guest}`,
    fields: [FORCE],
    words: values => ["guest", "cdrom", guest, "--eject", "--drive", drive, ...switches(values, "force")],
});

/**
 * Return what a target or a MAC address of the boot order is.
 * @param {GuestDetails} guest
 * @param {string} device
 */
export function describeDevice({drives, interfaces}, device) {
    const drive = drives.find(({target}) => target === device);
    if (drive) return `${device} (CD${drive.source ? `: ${nameFile(drive.source)}` : " drive"})`;
    return `${device} (${interfaces.some(({mac}) => mac === device) ? "network" : "disk"})`;
}

/** @param {GuestDetails} guest @returns {Action} */
export const orderBoot = guest => ({
    label: "Boot order",
    title: `Change the boot order of ${guest.name}`,
    submit: "Change",
    lists: [["disk", "list", guest.name]],
    fields: (/** @type {Disk[]} */ disks) => {
        const targets = [...disks, ...guest.drives].map(({target}) => target).filter(Boolean);
        const devices = [...new Set([...guest.boot_order, ...targets, ...guest.interfaces.map(({mac}) => mac)])];
        const choices = devices.map(device => [device, describeDevice(guest, device)]);
        return devices.slice(0, Math.max(guest.boot_order.length + 1, 3)).map((_device, place) => ({
            name: `boot${place + 1}`, label: place ? "Then" : "First", value: guest.boot_order[place] ?? "",
            choices: place ? [["", "Nothing"], ...choices] : choices,
        }));
    },
    words: values => ["guest", "set", guest.name, `boot=${Object.values(values).filter(Boolean).join(",")}`],
});

/** @type {Record<string, {title: string, hint: string}>} */
const LIMITS = {
    iops: {title: "Operations per second", hint: "Such as 200"},
    throughput: {title: "Bytes per second", hint: "Such as 50MiB"},
    bandwidth: {title: "Bandwidth", hint: "In each direction, such as 100Mbit"},
    cpu: {title: "Share of each processor", hint: "Such as 50%"},
};

/** @param {string} name Such as iops.vda. */
export function describeRateLimit(name) {
    const [kind, device] = name.split("."), {title, hint} = LIMITS[kind];
    return {label: device ? `${title} of ${device}` : title, hint};
}

/** @param {GuestDetails} guest @returns {Action} */
export function changeLimits({name, limits}) {
    const fields = limits.map(limit => {
        const value = limit.present ?? limit.defined;
        return {name: `limits.${limit.name}`, value: value === "none" ? "" : value, ...describeRateLimit(limit.name)};
    });
    const listChanged = (/** @type {Values} */ values) => fields.filter(field => values[field.name] !== field.value);
    return {
        label: "Change",
        title: `Change the limits of ${name}`,
        note: "They take effect at once. An empty field is no limit.",
        fields,
        isUnchanged: values => !listChanged(values).length,
        words: values => [
            "guest", "set", name, ...listChanged(values).map(field => `${field.name}=${values[field.name] || "none"}`),
        ],
    };
}

/** @param {GuestDetails} guest @param {Status} status @returns {Action} */
export function changeFields({name, fields}, status) {
    /** @type {Values} */
    const now = {
        priority: String(fields.priority ?? ""), prefers: fields.prefers ?? "", after: (fields.after ?? []).join(","),
        "backup.every": fields.backup_every ?? "",
    };
    const nodes = status.room.map(({node}) => [node, node]);
    return {
        label: "Change",
        title: `Change how the cluster keeps ${name}`,
        fields: [
            {name: "priority", label: "Priority", hint: "The higher runs when not all guests can; by default 1"},
            {name: "prefers", label: "Prefers", choices: [["", "No node"], ...nodes], hint: "Where it starts"},
            {name: "after", label: "Starts after", hint: "Guests whose services it needs, such as db1,router"},
            {name: "backup.every", label: "Backup every", hint: "Such as 6h or 7d, or never; empty for the cluster's"},
        ].map(field => ({...field, value: now[field.name]})),
        isUnchanged: values => Object.keys(now).every(field => values[field] === now[field]),
        words: values => [
            "guest", "set", name,
            ...Object.keys(now).filter(field => values[field] !== now[field])
                .map(field => `${field}=${values[field] || (field === "after" ? "" : "null")}`),
        ],
    };
}
