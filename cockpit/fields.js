// The fields of a dialog. One that is not shown has no value.

import {el} from "./dom.js";

/** @param {Field} field */
function renderInput({name, value, type = "text", isRequired = false, choices}) {
    if (choices) {
        const options = choices.map(([own, text]) => el("option", {value: own, selected: own === value}, text));
        return el("select", {name, required: isRequired}, ...options);
    }
    if (type === "checkbox" || type === "file") return el("input", {type, name, required: isRequired});
    return el("input", {
        type, name, value: value ?? "", required: isRequired, autocapitalize: "off", spellcheck: "false",
        autocomplete: type === "password" ? "new-password" : "off",
        // kvmha would take it for an option.
        pattern: type === "text" && "\\s*[^\\-\\s].*",
    });
}

/** @param {Field} field */
function renderField(field) {
    const input = renderInput(field), {label, hint} = field;
    const element = field.type === "checkbox"
        ? el("label", {class: "switch"}, input, label)
        : el("label", {class: "field"}, el("span", {}, label), input, hint && el("small", {}, hint));
    return {field, input, element};
}

/**
 * Return the fields in their groups, and the function that reads them.
 * @param {Field[]} fields
 */
export function renderFields(fields) {
    const all = fields.map(renderField), titles = [...new Set(fields.map(field => field.group ?? ""))];
    const groups = titles.map(title => {
        const own = all.filter(({field}) => (field.group ?? "") === title);
        const body = el("div", {class: titles.length > 1 ? "group columns" : "group"}, ...own.map(one => one.element));
        if (own[0].field.isFolded) return {own, element: el("details", {}, el("summary", {}, title), body)};
        return {own, element: el("div", {}, title && el("h3", {}, title), body)};
    });
    /** Hide what does not apply, in the order of the fields, and return the values of the others. */
    function read() {
        const values = /** @type {Values} */ ({});
        let file = /** @type {File | undefined} */ (undefined);
        for (const {field, input, element} of all) {
            element.hidden = input.disabled = field.isShown?.(values) === false;
            if (input.disabled) continue;
            if (input instanceof HTMLInputElement && field.type === "file") file = input.files?.[0];
            else if (input instanceof HTMLInputElement && field.type === "checkbox") {
                values[field.name] = input.checked ? "on" : "";
            } else values[field.name] = field.type === "password" ? input.value : input.value.trim();
        }
        for (const {own, element} of groups) element.hidden = own.every(one => one.element.hidden);
        return {values, file};
    }
    return {elements: groups.map(group => group.element), read};
}
