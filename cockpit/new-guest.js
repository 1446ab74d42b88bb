// The commands that lead to a new guest: images, and guest create.

import {LOGIN, NAME, STOPPED, loginInput, loginWords, pairs, poolField, switches} from "./actions.js";
import {portFields} from "./device-actions.js";
import {formatBytes} from "./format.js";

/** @type {Record<string, string>} */
export const KINDS = {iso: "ISO image", disk: "disk image"};

const IMAGE_FIELDS = [
    {name: "name", label: "Name", hint: "Optional; by default that of the file"},
    {name: "sha256", label: "SHA-256 or SHA-512", hint: "Optional: a file with another checksum is refused"},
];

/** @param {Values} values @param {string} name */
const imageOptions = (values, name) => [
    ...name ? ["--name", name] : [], ...values.sha256 ? ["--sha256", values.sha256] : [],
];

/** @returns {Action} */
export const uploadImage = () => ({
    label: "Upload",
    title: "Upload an image",
    note: "An ISO image, or a cloud image as qcow2 or raw. Each node gets a copy.",
    fields: [{name: "file", label: "File", type: "file", isRequired: true}, ...IMAGE_FIELDS],
    words: (values, file) => [
        "image", "add", "-",
        ...imageOptions(values, values.name || (file?.name ?? "").replace(/[^\w.+-]+/g, "_").replace(/^[\W_]+/, "")),
        ...file ? ["--size", String(file.size)] : [],
    ],
    input: (_values, file) => file,
});

/** @returns {Action} */
export const downloadImage = () => ({
    label: "From a URL",
    submit: "Download",
    title: "Download an image",
    note: "This node fetches it, and each node gets a copy.",
    fields: [
        {name: "url", label: "URL", isRequired: true, hint: "https://…, or the path of a file on this node"},
        ...IMAGE_FIELDS,
    ],
    // A URL may have a password or a token.
    words: values => [
        "image", "add", ...values.url.startsWith("/") ? [values.url] : ["--url-file", "-"],
        ...imageOptions(values, values.name),
    ],
    input: values => values.url.startsWith("/") ? "" : `${values.url}\n`,
});

/** @param {string} name @returns {Action} */
export const removeImage = name => ({
    label: "Remove", title: `Remove ${name} from all nodes`, words: () => ["image", "remove", name],
});

/** The field "source" is iso=NAME or image=NAME; without a name, the field "path" has a file. */
const isInstaller = (/** @type {Values} */ values) => values.source.startsWith("iso=");

/** @param {ListedImage[]} images @param {string} chosen @returns {Field[]} */
function sourceFields(images, chosen) {
    const valueOf = (/** @type {ListedImage} */ {kind, name}) => `${kind === "iso" ? "iso" : "image"}=${name}`;
    const listed = images.map(image => [
        valueOf(image), `${image.name} (${KINDS[image.kind]}, ${formatBytes(image.size)})`,
    ]);
    const isos = images.filter(image => image.kind === "iso").map(({name}) => [name, name]);
    return [
        {
            name: "source", label: "Image", value: images.filter(({name}) => name === chosen).map(valueOf)[0],
            choices: [...listed, ["image=", "A disk image on this node…"], ["iso=", "An ISO image on this node…"]],
            hint: images.length ? "" : "Upload or download one in the tab Images",
        },
        {name: "path", label: "Its path", isRequired: true, isShown: values => values.source.endsWith("=")},
        {
            name: "drivers", label: "Drivers", choices: [["", "None"], ...isos], hint: "In a second drive, for Windows",
            isShown: values => isInstaller(values) && isos.length > 1,
        },
    ];
}

/** @type {Field[]} */
const MORE = [
    {name: "os", label: "System", hint: "Such as debian12 or win2k22; by default detected"},
    {name: "firmware", label: "Firmware", choices: [["", "As the system needs"], ["bios", "BIOS"], ["uefi", "UEFI"]]},
    {name: "tpm", label: "TPM", choices: [["", "With UEFI"], ["true", "Yes"], ["false", "No"]]},
    {name: "user-data", label: "cloud-init file", hint: "On this node", isShown: values => !isInstaller(values)},
    STOPPED,
    {name: "override", label: "Continue despite the objections below, such as no KVM", type: "checkbox"},
];

/** @param {Status} status @param {string} [image] @returns {Action} */
export const createGuest = (status, image = "") => ({
    label: "New guest",
    title: "New guest",
    submit: "Create",
    lists: [["image", "list"], ["guest", "bridges"]],
    fields: (/** @type {ImageList} */ {images}, /** @type {BridgeList} */ bridges) => [
        NAME, ...sourceFields(images, image),
        {name: "memory", label: "Memory", value: "2G", isRequired: true, group: "Machine"},
        {name: "vcpu", label: "Processors", value: "2", isRequired: true, group: "Machine"},
        {
            name: "disk", label: "Disk", value: "20G", isRequired: true, group: "Machine",
            hint: "A size in a pool; or a DRBD resource, or a path",
        },
        ...poolField(status).map(field => ({...field, group: "Machine"})),
        ...portFields(bridges, {hasNone: true}).map(field => ({...field, group: "Network"})),
        ...LOGIN.map(field => ({
            ...field, group: "Login, for an image with cloud-init",
            isShown: (/** @type {Values} */ values) => !isInstaller(values) && (field.isShown?.(values) ?? true),
        })),
        ...MORE.map(field => ({...field, group: "More", isFolded: true})),
    ],
    words: values => [
        "guest", "create", values.name, values.source + (values.path ?? ""),
        ...pairs(values, "drivers", "memory", "vcpu", "disk", "pool", "network", "vlan"),
        ...loginWords(values),
        ...pairs(values, "os", "firmware", "tpm", "user-data"),
        ...switches(values, "stopped", "override"), ...isInstaller(values) ? ["--no-wait"] : [],
    ],
    input: loginInput,
    makesGuest: values => values.name,
});
