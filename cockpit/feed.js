// The cluster as the page's node sees it now. Invariant: a status is given only while it is known to be current.

import {watch} from "./commands.js";

/**
 * @typedef {object} Feed
 * @property {string} node The page's own node.
 * @property {boolean} isLost That node does not answer.
 * @property {string} error Why the cluster cannot be read there.
 * @property {boolean} isQuorate
 * @property {Status | null} status
 * @property {number} at When the node gathered it, in seconds since the epoch.
 * @property {number} behindS For how long the cluster is known to have changed since; 0 for a moment of that.
 * @property {number} change Another number after a change of the configuration, or a command on a guest.
 */

// Seconds without an answer. They are counted by a timer, so that a browser that was busy blames no node.
const NODE_SILENCE = 3, KVMHA_SILENCE = 10;

const BEHIND_S = 3;

const NO_ANSWER = "Pacemaker does not answer.";

let node = "";

/**
 * Call back with each change.
 * @param {(feed: Feed) => void} onChange
 * @returns {() => void} Ends it.
 */
export function watchCluster(onChange) {
    /** @type {Feed} */
    let feed = {node, isLost: false, error: "", isQuorate: true, status: null, at: 0, behindS: 0, change: 0};
    let nodeSilence = 0, kvmhaSilence = 0, changedAt = 0;

    /** @param {Partial<Feed>} changes */
    function change(changes) {
        feed = {...feed, node, ...changes};
        const isCurrent = !feed.isLost && !feed.error && (feed.status?.is_quorate !== false) === feed.isQuorate;
        onChange({...feed, status: isCurrent ? feed.status : null});
    }

    /** @param {FeedLine} line */
    function read({status, error, is_quorate: isQuorate, is_behind: isBehind, change: mark = 0, node: name, at}) {
        [node, kvmhaSilence, changedAt] = [name, 0, isBehind ? changedAt || at : 0];
        const behindS = isBehind && at - changedAt > BEHIND_S ? at - changedAt : 0;
        if (error !== undefined) change({error, status: null});
        else if (status) {
            change({error: "", status, at, behindS, isQuorate: feed.isQuorate && status.is_quorate !== false});
        } else if (isQuorate !== feed.isQuorate || mark !== feed.change || behindS !== feed.behindS) {
            change({isQuorate, behindS, change: mark});
        }
    }

    const start = () => watch(["status"], read, error => {
        kvmhaSilence = -Infinity;
        change({error, status: null});
    });
    let stop = start();

    /**
     * Forget the status, and with the command all that it has printed meanwhile.
     * @param {Partial<Feed>} changes
     */
    function restart(changes) {
        stop();
        [stop, kvmhaSilence] = [start(), 0];
        change({...changes, status: null});
    }

    // Cockpit's bridge answers this by itself: no process is started.
    const echo = cockpit.channel({payload: "echo"});
    echo.addEventListener("message", () => {
        nodeSilence = 0;
        if (feed.isLost) restart({isLost: false});
    });
    const timer = window.setInterval(() => {
        if (echo.valid) echo.send("?");
        if (feed.isLost) return;
        if (++nodeSilence > NODE_SILENCE) change({isLost: true});
        // A command that has given no status yet may be slow, and a second one would be no faster.
        else if (++kvmhaSilence === KVMHA_SILENCE) (feed.status ? restart : change)({error: NO_ANSWER});
    }, 1000);
    change({});
    return () => {
        window.clearInterval(timer);
        echo.close();
        stop();
    };
}
