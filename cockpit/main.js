// The frame of the page: which view is shown, or why none is. Only a console keeps a hidden page going.

import {access, describeLimit, describeNoAccess, watchAccess} from "./access.js";
import {clusterView, renderPoints} from "./cluster-view.js";
import {KEPT_MS, closeConsoles, isConsoleShown} from "./console.js";
import {el, fill, show} from "./dom.js";
import {watchCluster} from "./feed.js";
import {guestView} from "./guest-view.js";
import {guestsView} from "./guests-view.js";
import {jobList} from "./job-dialog.js";
import {readJobs} from "./jobs.js";
import {followTheme} from "./theme.js";
import {badge, busy, card, notice} from "./widgets.js";

/** @typedef {import("./feed.js").Feed} Feed */

/** @type {Record<string, string>} */
const VERDICTS = {well: "Protected", reduced: "Protection is reduced", bad: "Not protected"};

const title = el("div"), tabs = el("div"), limited = el("div"), jobs = jobList(), content = el("div");

let feed = /** @type {Feed | null} */ (null), stopFeed = () => {};
let view = /** @type {View | null} */ (null), viewName = "", hiddenTimer = 0;

/**
 * Return what stands in the place of a view.
 * @param {Feed} now
 */
function renderProblem({node, isLost, error, isQuorate, status}) {
    const name = node || "This page's node";
    const elsewhere = el("p", {}, "Open Cockpit on another node to see the cluster.");
    if (isLost) return notice("bad", `${name} does not answer`, elsewhere);
    if (error) {
        const turnOn = !access.mayRead && el("p", {}, describeNoAccess());
        return notice("bad", `The cluster cannot be read on ${name}`, el("pre", {}, error), turnOn || elsewhere);
    }
    if (isQuorate) return busy("Reading the cluster…");
    return el(
        "div", {class: "cards"},
        notice("bad", `${name} has no quorum`, el("p", {}, "It cannot know what runs on the other nodes."), elsewhere),
        status && card("Remedies", [], renderPoints(status.points.filter(point => point.level !== "well"))),
    );
}

/** @param {Status} status @param {string[]} path @returns {[string, () => View]} */
function chooseView(status, [tab, guest]) {
    if (tab !== "guests") return ["cluster", clusterView];
    if (!guest) return ["guests", () => guestsView(status)];
    if (status.guests.some(each => each.name === guest)) return [`guest ${guest}`, () => guestView(status, guest)];
    return [`no ${guest}`, () => ({element: notice("none", `No such guest: ${guest}`), update() {}, stop() {}})];
}

function render() {
    const status = feed?.isQuorate ? feed.status : null, path = cockpit.location.path;
    document.body.classList.toggle("is-lost", Boolean(feed?.isLost));
    show(title, [status?.cluster, status?.level, feed?.node], () => el(
        "div", {class: "title"}, el("h1", {}, status?.cluster || "Cluster"),
        status && badge(status.level, VERDICTS[status.level]),
        status && el("span", {class: "hint"}, `as ${feed?.node} sees it`),
    ));
    show(tabs, path[0] === "guests", isGuests => el(
        "nav", {}, el("a", {href: "#/", "aria-current": !isGuests && "page"}, "Cluster"),
        el("a", {href: "#/guests", "aria-current": isGuests && "page"}, "Guests"),
    ));
    jobs.hidden = !access.isAdmin || Boolean(feed?.isLost);
    limited.hidden = access.isAdmin || !status;
    const [name, makeView] = status ? chooseView(status, path) : ["", null];
    if (name !== viewName) {
        view?.stop();
        [view, viewName] = [makeView && makeView(), name];
        fill(content, view?.element);
        window.scrollTo(0, 0);
    }
    if (status) view?.update(status);
    else if (feed) show(content, feed, renderProblem);
}

function restart() {
    stopFeed();
    [feed, stopFeed] = [null, () => {}];
    render();
    if (cockpit.hidden || !access.user) return;
    stopFeed = watchCluster(now => {
        feed = now;
        render();
    });
    if (access.isAdmin) readJobs();
}

function changeVisibility() {
    window.clearTimeout(hiddenTimer);
    if (cockpit.hidden && isConsoleShown()) hiddenTimer = window.setTimeout(startAfresh, KEPT_MS);
    else if (cockpit.hidden || !feed) restart();
    else if (access.isAdmin) readJobs();
}

function startAfresh() {
    const limit = describeLimit(`changes, consoles, logs and ${access.isWatcher ? "the files of " : ""}backups`);
    fill(limited, notice("reduced", "Read-only", el("span", {}, limit)));
    restart();
    closeConsoles();
}

followTheme();
document.body.append(el("header", {}, title, tabs), el("main", {}, limited, jobs, content));
cockpit.addEventListener("locationchanged", render);
cockpit.addEventListener("visibilitychange", changeVisibility);
watchAccess(startAfresh);
render();
