// Elements. A string becomes a text node and nothing else, here and so everywhere.

/** @typedef {Node | string | false | null | undefined} Child */

/**
 * Return an element. An attribute that is a function listens to the event of that name; false leaves one out.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | boolean | ((event: any) => void)>} attributes
 * @param {Child[]} children
 */
export function el(tag, attributes = {}, ...children) {
    const element = document.createElement(tag);
    for (const [name, value] of Object.entries(attributes)) {
        if (typeof value === "function") element.addEventListener(name, value);
        else if (value !== false) element.setAttribute(name, value === true ? "" : value);
    }
    fill(element, ...children);
    return element;
}

/**
 * Give an element these children and no others.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function fill(parent, ...children) {
    const reopen = noteOpenMenu(parent);
    parent.replaceChildren(.../** @type {(Node | string)[]} */ (children.filter(Boolean)));
    reopen?.();
}

/**
 * Return what opens the menu that is open within an element again, after its like has taken its place.
 * @param {Element} parent
 */
function noteOpenMenu(parent) {
    const open = parent.querySelector("[aria-haspopup=menu][aria-expanded=true]");
    if (!open) return null;
    const label = open.getAttribute("aria-label"), item = document.activeElement?.textContent;
    return () => {
        const toggle = listControls(parent).find(control => control.getAttribute("aria-label") === label);
        if (toggle?.getAttribute("aria-expanded") !== "false" || !toggle.parentElement) return;
        toggle.click();
        listControls(toggle.parentElement).find(control => control.textContent === item)?.focus({preventScroll: true});
    };
}

/** @type {WeakMap<Element, {key: string, shown: string}>} */
const sources = new WeakMap();

/**
 * Show one child for each item. The child of an unchanged item stays, and with it the focus and a selection.
 * @template Item
 * @param {Element} parent
 * @param {Item[]} items
 * @param {(item: Item) => string} keyOf
 * @param {(item: Item) => HTMLElement} render It may use nothing that changes but the item.
 */
export function showList(parent, items, keyOf, render) {
    const old = new Map([...parent.children].map(child => [sources.get(child)?.key, child]));
    const focused = document.activeElement, reopen = noteOpenMenu(parent);
    /** @type {HTMLElement | undefined} */
    let successor;
    const children = items.map(item => {
        const key = keyOf(item), shown = JSON.stringify(item), before = old.get(key);
        if (before && sources.get(before)?.shown === shown) return before;
        const child = render(item);
        sources.set(child, {key, shown});
        if (before?.contains(focused)) {
            successor = listControls(child)[listControls(before).findIndex(control => control === focused)];
        }
        return child;
    });
    const kept = new Set(children);
    for (const child of [...parent.children]) if (!kept.has(child)) child.remove();
    let next = parent.firstElementChild;
    for (const child of children) {
        if (child === next) next = child.nextElementSibling;
        else parent.insertBefore(child, next);
    }
    successor?.focus({preventScroll: true});
    reopen?.();
}

/**
 * Do the same with one item.
 * @template Item
 * @param {Element} parent
 * @param {Item} item
 * @param {(item: Item) => HTMLElement} render
 */
export function show(parent, item, render) {
    showList(parent, [item], () => "", render);
}

/** @param {Element} parent */
function listControls(parent) {
    return /** @type {HTMLElement[]} */ ([...parent.querySelectorAll("a, button, input")]);
}
