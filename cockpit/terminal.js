// The screen of a small VT220 without colours, for a login and a shell. The sequences are those of console_codes(4).

export const COLUMNS = 80, ROWS = 24;

const MOST_HISTORY = 500, LONGEST_SEQUENCE = 256;

/** @typedef {{letter: string, isReverse: boolean}} Cell */

/* eslint-disable no-control-regex */
/** A control sequence with its parameters and its last letter, a string such as a title, or a short escape. */
const SEQUENCE = /^\x1b(?:\[([0-?]*)[ -/]*([@-~])|[\]P][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]+[0-~]|([0-OQ-Z\\^-~]))/;
const UNFINISHED = /^\x1b(?:\[[0-?]*[ -/]*|[\]P][^\x07\x1b]*\x1b?|[ -/]*)$/;
/* eslint-enable no-control-regex */

/** @param {number} count @returns {Cell[]} */
const blanks = count => Array(count).fill({letter: " ", isReverse: false});

/** @param {number} number @param {number} least @param {number} most */
const clamp = (number, least, most) => Math.max(least, Math.min(number, most));

export class Terminal {
    constructor() {
        this.rows = Array.from({length: ROWS}, () => blanks(COLUMNS));
        /**
         * The lines that have left the screen at its top.
         * @type {string[]}
         */
        this.history = [];
        this.row = 0;
        /** COLUMNS after a letter in the last column: the next one begins a new line. */
        this.column = 0;
        this.top = 0;
        this.bottom = ROWS - 1;
        this.saved = [0, 0];
        this.isReverse = false;
        this.unfinished = "";
    }

    /** @param {string} data @param {(answer: string) => void} reply */
    write(data, reply) {
        const text = this.unfinished + data;
        this.unfinished = "";
        for (let at = 0; at < text.length;) {
            const letter = String.fromCodePoint(text.codePointAt(at) ?? 0);
            const rest = letter === "\x1b" ? text.slice(at, at + LONGEST_SEQUENCE) : "";
            const sequence = SEQUENCE.exec(rest);
            if (sequence?.[2]) this.control(sequence[2], sequence[1], reply);
            else if (sequence) this.escape(sequence[3]);
            else if (rest.length < LONGEST_SEQUENCE && UNFINISHED.test(rest)) return void (this.unfinished = rest);
            else this.put(letter);
            at += (sequence?.[0] ?? letter).length;
        }
    }

    /** @param {string} letter */
    put(letter) {
        if (letter === "\r") this.column = 0;
        else if (letter === "\n") this.lineFeed();
        else if (letter === "\b") this.move(this.row, Math.min(this.column, COLUMNS - 1) - 1);
        else if (letter === "\t") this.move(this.row, (this.column | 7) + 1);
        else if (letter >= " " && letter !== "\x7f") {
            if (this.column === COLUMNS) this.escape("E");
            this.rows[this.row][this.column++] = {letter, isReverse: this.isReverse};
        }
    }

    /** @param {number} row @param {number} column */
    move(row, column) {
        this.row = clamp(row, 0, ROWS - 1);
        this.column = clamp(column, 0, COLUMNS - 1);
    }

    lineFeed() {
        if (this.row !== this.bottom) return this.move(this.row + 1, this.column);
        if (this.top === 0) this.history.push(this.rows[0].map(cell => cell.letter).join("").trimEnd());
        if (this.history.length > MOST_HISTORY) this.history.shift();
        this.scroll(this.top, 1);
    }

    /**
     * Move the rows from that one to the bottom up, or down for a negative count.
     * @param {number} from
     * @param {number} count
     */
    scroll(from, count) {
        if (from < this.top || from > this.bottom) return;
        for (let left = Math.min(Math.abs(count), ROWS); left > 0; left--) {
            this.rows.splice(count > 0 ? from : this.bottom, 1);
            this.rows.splice(count > 0 ? this.bottom : from, 0, blanks(COLUMNS));
        }
    }

    /** @param {string | undefined} letter */
    escape(letter) {
        if (letter === "7") this.saved = [this.row, this.column];
        else if (letter === "8") this.move(this.saved[0], this.saved[1]);
        else if (letter === "M" && this.row === this.top) this.scroll(this.top, -1);
        else if (letter === "M") this.move(this.row - 1, this.column);
        else if (letter === "c") Object.assign(this, new Terminal(), {history: this.history});
        if (letter === "E") this.column = 0;
        if (letter === "E" || letter === "D") this.lineFeed();
    }

    /**
     * Replace cells of the cursor's row by blanks.
     * @param {number} from
     * @param {number} removed
     * @param {number} added
     */
    splice(from, removed, added) {
        const cells = this.rows[this.row];
        cells.splice(from, removed, ...blanks(Math.min(added, COLUMNS)));
        this.rows[this.row] = [...cells, ...blanks(COLUMNS)].slice(0, COLUMNS);
    }

    /** @param {string} letter @param {string} parameters @param {(answer: string) => void} reply */
    control(letter, parameters, reply) {
        if (/[^\d;]/.test(parameters)) return;
        const numbers = parameters.split(";").map(Number), [mode] = numbers, count = mode || 1, {row, column} = this;
        const from = mode ? 0 : column, length = mode === 1 ? column + 1 : COLUMNS;
        const eraseInRow = () => this.splice(from, length, length);
        /** @type {Record<string, () => void>} */
        const controls = {
            A: () => this.move(row - count, column), B: () => this.move(row + count, column),
            C: () => this.move(row, column + count), D: () => this.move(row, column - count),
            G: () => this.move(row, count - 1), d: () => this.move(count - 1, column),
            H: () => this.move(count - 1, (numbers[1] || 1) - 1), f: () => controls.H(),
            L: () => this.scroll(row, -count), M: () => this.scroll(row, count),
            P: () => this.splice(column, count, 0), X: () => this.splice(column, count, count),
            "@": () => this.splice(column, 0, count), K: eraseInRow,
            J: () => {
                eraseInRow();
                const isErased = (/** @type {number} */ other) => mode > 1 || (mode ? other < row : other > row);
                this.rows = this.rows.map((cells, other) => isErased(other) ? blanks(COLUMNS) : cells);
            },
            m: () => {
                // What follows 38 or 48 is a colour's number.
                for (const code of parameters.replace(/\b[34]8;(5;\d*|2(;\d*){3})/g, "39").split(";").map(Number)) {
                    if ([0, 7, 27].includes(code)) this.isReverse = code === 7;
                }
            },
            n: () => mode === 6 && reply(`\x1b[${row + 1};${Math.min(column + 1, COLUMNS)}R`),
            r: () => {
                this.bottom = clamp((numbers[1] || ROWS) - 1, 0, ROWS - 1);
                this.top = Math.min(count - 1, this.bottom);
                this.move(0, 0);
            },
        };
        controls[letter]?.();
    }
}
