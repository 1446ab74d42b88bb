// A guest's load, from the opening of its view on: no node keeps a history.

import {watch} from "./commands.js";
import {el, fill} from "./dom.js";
import {formatBytes} from "./format.js";
import {card, hint} from "./widgets.js";

const SPAN_S = 300, SHORTEST_SPAN_S = 60, GAP_S = 10;

/** @param {number} bytes */
const formatRate = bytes => `${formatBytes(bytes)}/s`;

/** @type {{title: string, lines: Record<string, string>, format: (value: number) => string, least: number}[]} */
const GRAPHS = [
    {title: "Processor", lines: {cpu_percent: "used"}, format: value => `${value.toFixed(0)} %`, least: 100},
    {title: "Memory", lines: {resident_bytes: "on node", memory_bytes: "size"}, format: formatBytes, least: 2 ** 26},
    {title: "Disks", lines: {read_bytes_s: "read", written_bytes_s: "written"}, format: formatRate, least: 2 ** 14},
    {title: "Network", lines: {received_bytes_s: "in", sent_bytes_s: "out"}, format: formatRate, least: 2 ** 14},
];

/** The samples of the last guest that was shown; they outlast a look at another tab. */
let kept = {guest: "", samples: /** @type {Load[]} */ ([])};

/** @param {string} tag @param {Record<string, string>} attributes */
function svg(tag, attributes) {
    const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
    return element;
}

/**
 * Return the path of one value, broken where it is not known.
 * @param {Load[]} samples
 * @param {string} key
 * @param {number} top
 */
function trace(samples, key, top) {
    const end = samples[samples.length - 1].at, span = Math.max(end - samples[0].at, SHORTEST_SPAN_S);
    let last = -Infinity;
    return samples.map(({at, [key]: value}) => {
        if (value === null) return "";
        const point = `${(100 - 100 * (end - at) / span).toFixed(2)} ${(100 - 100 * value / top).toFixed(1)}`;
        const step = at - last > GAP_S ? `M${point}h0` : `L${point}`;
        last = at;
        return step;
    }).join("");
}

/** @param {typeof GRAPHS[number]} graph @param {Load[]} samples */
function renderGraph({title, lines, format, least}, samples) {
    const keys = Object.keys(lines), now = samples[samples.length - 1];
    const most = Math.max(...samples.flatMap(sample => keys.map(key => sample[key] ?? 0)));
    const top = most > least ? 2 ** Math.ceil(Math.log2(most)) : least;
    const plot = svg("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true"});
    plot.append(...keys.map((key, place) => svg("path", {class: `line${place}`, d: trace(samples, key, top)})));
    const legend = keys.map((key, place) => {
        const value = now[key];
        return el("small", {class: `line${place}`}, `${lines[key]} ${value === null ? "–" : format(value)}`);
    });
    return el(
        "figure", {}, el("figcaption", {}, el("h3", {}, title), el("small", {}, `0 to ${format(top)}`)), plot,
        el("div", {class: "legend"}, ...legend),
    );
}

/** @param {string} guest */
export function graphsCard(guest) {
    const graphs = el("div", {class: "graphs"}), span = el("span", {class: "hint"});
    let stop = () => {}, place = /** @type {string | null} */ (null);
    if (kept.guest !== guest) kept = {guest, samples: []};

    /** @param {Load} sample */
    function add(sample) {
        kept.samples = [...kept.samples.filter(old => old.at >= sample.at - SPAN_S && old.at < sample.at), sample];
        span.textContent = `The last ${Math.max(sample.at - kept.samples[0].at, SHORTEST_SPAN_S).toFixed(0)} seconds`;
        fill(graphs, ...GRAPHS.map(graph => renderGraph(graph, kept.samples)));
    }

    return {
        element: card("Load", [span], graphs),
        /** @param {string} node Where the guest is known to run, if anywhere. @param {string} absence Why not. */
        update(node, absence) {
            if (!node) {
                fill(graphs, hint(`${absence}.`));
                span.textContent = "";
            }
            if (node === place) return;
            // The command follows a migration by itself.
            const goesOn = place && node;
            place = node;
            if (goesOn) return;
            stop();
            if (!node) return;
            fill(graphs, hint("Measuring…"));
            stop = watch(["guest", "load", guest], add, reason => fill(graphs, hint(reason)));
        },
    };
}
