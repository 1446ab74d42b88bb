// The theme's search, made to work from a folder and to understand questions. site_hooks.py puts the source of the
// theme's worker before this script, as SEARCH_WORKER.
const SETUP = 0, QUERY = 2, RESULT = 3;

// The theme takes each word as a prefix, so that "be" would find "between".
const FILLERS = /^(a|an|and|are|be|can|cannot|do|does|for|has|how|i|in|is|it|my|not|of|on|the|to|what|when|which|with)$/;

// Return a query without fillers, endings, and the dashes of options, which would mean "not this word".
function simplify(query) {
    const words = query.toLowerCase().split(/[\s?]+/).filter(word => word && !FILLERS.test(word));
    return words.map(word => word.replace(/^-+/, "").replace(/^(\w{4,}?)(ing|ed|es|s)$/, "$1")).join(" ") || query;
}

// The section that has more words of the query comes first.
function compare(one, other) {
    const count = section => Object.values(section.terms).filter(Boolean).length;
    return count(other) - count(one) || other.score - one.score;
}

window.Worker = class extends Worker {
    constructor() {
        // A browser starts no worker from a file:// address, but it does from a text.
        super(URL.createObjectURL(new Blob([SEARCH_WORKER], {type: "text/javascript"})));
        this.addEventListener("message", ({data: {type, data}}) => {
            if (type !== RESULT) return;
            for (const sections of data.items) sections.sort(compare);
            data.items.sort((one, other) => compare(one[0], other[0]));
        });
    }

    postMessage({type, data}) {
        // By default one word in a heading counts for more than all other words in a text.
        if (type === SETUP) data.config.fields.title.boost = 3;
        super.postMessage({type, data: type === QUERY ? simplify(data) : data});
    }
};
