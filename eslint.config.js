import js from "@eslint/js";
import {defineConfig} from "eslint/config";
import globals from "globals";

export default defineConfig({
    files: ["cockpit/*.js"],
    extends: [js.configs.recommended],
    // The page runs as it is written, in the browsers that Cockpit supports.
    languageOptions: {ecmaVersion: 2020, globals: {...globals.browser, cockpit: "readonly"}},
    linterOptions: {reportUnusedDisableDirectives: "error"},
    rules: {
        "curly": ["error", "multi-line"],
        "eqeqeq": "error",
        "max-len": ["error", 120],
        "max-lines": ["error", 400],
        "max-lines-per-function": ["error", 60],
        "no-eval": "error",
        "no-restricted-properties": [
            "error",
            {property: "innerHTML", message: "Text stays text: use el()."},
            {property: "outerHTML", message: "Text stays text: use el()."},
            {property: "insertAdjacentHTML", message: "Text stays text: use el()."},
            {object: "document", property: "write", message: "Text stays text: use el()."},
            {object: "cockpit", property: "script", message: "A command is a list of arguments."},
        ],
        "no-shadow": "error",
        "no-var": "error",
        "prefer-const": "error",
        "quotes": ["error", "double", {avoidEscape: true}],
        "semi": "error",
    },
});
