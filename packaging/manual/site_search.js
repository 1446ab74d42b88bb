// A browser starts no worker from a file:// address, but it does from a text. site_hooks.py puts the theme's worker
// before this script, as SEARCH_WORKER.
window.Worker = class extends Worker {
    constructor() {
        super(URL.createObjectURL(new Blob([SEARCH_WORKER], {type: "text/javascript"})));
    }

    // To the search, a dash before a word means "without it". In this manual it begins an option.
    postMessage(message) {
        const isQuery = typeof message.data === "string";
        super.postMessage(isQuery ? {...message, data: message.data.replace(/(^|\s)-+/g, "$1")} : message);
    }
};
