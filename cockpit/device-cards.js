// What kvmha guest show says of a guest: network interfaces, drives, boot order, limits, and its fields in the cluster.

import {actionButton, actionMenu} from "./action-dialog.js";
import * as actions from "./device-actions.js";
import {el, fill} from "./dom.js";
import {nameFile} from "./format.js";
import {badge, card, controls, facts, simpleTable} from "./widgets.js";

/** @typedef {import("./answers.js").Answer} Answer */

/** @param {string} guest @param {NetworkInterface} own */
function renderInterface(guest, own) {
    const {mac, kind, bridge, vlan, trunk, model, addresses} = own;
    const pending = !own.is_defined ? "until the next start" : own.is_plugged === false && "from the next start";
    return [
        el("div", {}, `${mac} `, pending && badge("reduced", pending), el("small", {}, model)),
        bridge || kind, trunk.join(", ") || String(vlan || "–"),
        addresses.length ? el("div", {}, ...addresses.map(address => el("div", {}, address))) : "–",
        controls(
            own.is_defined && actionButton(actions.changeInterface(guest, own)),
            actionMenu(`More for ${mac}`, () => [actions.removeInterface(guest, mac)]),
        ),
    ];
}

/** @param {string} guest @param {Answer} details */
export function networkCard(guest, details) {
    return card("Network", [details.age(), actionButton(actions.addInterface(guest))], details.part(
        (/** @type {GuestDetails} */ {interfaces}) => simpleTable(
            ["Interface", "Bridge", "VLAN", "Addresses", ""], interfaces.map(own => renderInterface(guest, own)),
            "It has no network interface.",
        ),
    ));
}

/** @param {string} guest @param {Drive} drive */
function renderDrive(guest, {target, source, running_source: running, is_open: isOpen}) {
    const now = running ?? source, name = (/** @type {string} */ path) => nameFile(path) || "empty";
    return [
        target,
        el(
            "div", {title: now}, name(now), isOpen && el("small", {}, "the tray is open"),
            now !== source && el("small", {}, `from the next start: ${name(source)}`),
        ),
        controls(
            actionButton(actions.insert(guest, target)), (now || source) && actionButton(actions.eject(guest, target)),
        ),
    ];
}

/** @param {GuestDetails} guest */
function renderBoot(guest) {
    const order = guest.boot_order.map(device => el("li", {}, actions.describeDevice(guest, device)));
    return facts({
        "Boot order": order.length ? el("ol", {}, ...order) : "the firmware's",
        "Next start only": guest.boot_once && actions.describeDevice(guest, guest.boot_once),
    });
}

/** @param {string} name @param {Answer} details */
export function drivesCard(name, details) {
    const buttons = controls();
    return card("CD and boot", [details.age(), buttons], details.part((/** @type {GuestDetails} */ guest) => {
        const insert = !guest.drives.length && actionButton(actions.insert(name, ""));
        fill(buttons, insert, actionButton(actions.orderBoot(guest)));
        const rows = guest.drives.map(drive => renderDrive(name, drive));
        const drives = simpleTable(["Drive", "Image", ""], rows, "It has no CD drive.");
        return el("div", {class: "stack"}, drives, renderBoot(guest));
    }));
}

/** @param {Answer} details @param {() => Status} readStatus */
export function fieldsCard(details, readStatus) {
    const buttons = controls();
    return card("In the cluster", [details.age(), buttons], details.part((/** @type {GuestDetails} */ guest) => {
        const {priority, prefers, after, nodes, apart_from: apart, never_with: never} = guest.fields;
        fill(buttons, actionButton(() => actions.changeFields(guest, readStatus())));
        return facts({
            Priority: String(priority ?? "default"), Prefers: prefers || "no node",
            "Starts after": after?.join(", ") || "no guest", "Backup every": guest.fields.backup_every || "not set up",
            "Only on": nodes?.join(", "), "Apart from": apart?.join(", "), "Never with": never?.join(", "),
        });
    }));
}

/** @param {Limit} limit */
function renderLimit({name, defined, present}) {
    const later = defined !== present && el("small", {}, `from the next start: ${defined}`);
    return [actions.describeRateLimit(name).label, el("div", {}, present ?? "not known", later)];
}

/** @param {Answer} details */
export function limitsCard(details) {
    const buttons = controls();
    return card("Limits", [details.age(), buttons], details.part((/** @type {GuestDetails} */ guest) => {
        fill(buttons, actionButton(actions.changeLimits(guest)));
        const set = guest.limits.filter(({defined, present}) => defined !== "none" || (present ?? "none") !== "none");
        return simpleTable(["Limit", "Now"], set.map(renderLimit), "It has no limit.");
    }));
}

/** @param {GuestDetails} guest */
export function renderMachine({firmware, interfaces}) {
    const addresses = interfaces.flatMap(own => own.addresses).slice(0, 3);
    const parts = [firmware?.kind.toUpperCase(), firmware?.secure_boot && "Secure Boot", firmware?.tpm && "TPM"];
    return facts({
        Firmware: parts.filter(Boolean).join(", "),
        Addresses: addresses.length > 0 && el("div", {}, ...addresses.map(address => el("div", {}, address))),
    });
}
