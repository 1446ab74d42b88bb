// The view "Images": ISO images and cloud images, of which each node has a copy.

import {actionButton, actionMenu} from "./action-dialog.js";
import {Answers} from "./answers.js";
import {query} from "./commands.js";
import {el} from "./dom.js";
import {formatBytes, formatTime} from "./format.js";
import {KINDS, createGuest, downloadImage, removeImage, uploadImage} from "./new-guest.js";
import {badge, card, controls, hint, simpleTable} from "./widgets.js";

const COLUMNS = ["Image", "Kind", "Size", "On", "In a drive of", ""];

/** @param {Status} status @returns {View} */
export function imagesView(status) {
    const answers = new Answers(), images = answers.add(() => query("image", "list"));
    const renderImage = (/** @type {ListedImage} */ image) => [
        el("div", {}, image.name, el("small", {}, `by ${image.added_by}, ${formatTime(image.added_at)}`)),
        KINDS[image.kind], formatBytes(image.size),
        el(
            "div", {}, `${image.nodes.join(", ")} `,
            image.lacking.length > 0 && badge("reduced", `missing on ${image.lacking.join(", ")}`),
        ),
        image.guests.join(", ") || "–",
        controls(
            actionButton(() => ({...createGuest(status, image.name), title: `New guest from ${image.name}`})),
            actionMenu(`More for ${image.name}`, () => [removeImage(image.name)]),
        ),
    ];
    const list = images.part((/** @type {ImageList} */ {images: all, unanswered}) => el(
        "div", {},
        simpleTable(COLUMNS, all.map(renderImage), "No images yet. Add an installer's ISO image, or a cloud image."),
        ...Object.entries(unanswered).map(([node, reason]) => hint(`The copies on ${node} are not known: ${reason}`)),
    ));
    const buttons = [images.age(), actionButton(downloadImage()), actionButton(uploadImage(), "primary")];
    return {
        element: el("div", {class: "cards"}, card("Images", buttons, list)),
        update(now, {change}) {
            status = now;
            images.follow([change, now.room.map(room => room.states)]);
        },
        stop: () => answers.stop(),
    };
}
