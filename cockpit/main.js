// The frame of the page: which view is shown, or why none is. Only a console keeps a hidden page going.

import {access, describeLimit, describeNoAccess, watchAccess} from "./access.js";
import {clusterView} from "./cluster-view.js";
import {KEPT_MS, closeConsoles, isConsoleShown} from "./console.js";
import {el, fill, show} from "./dom.js";
import {watchCluster} from "./feed.js";
import {formatDuration} from "./format.js";
import {guestView} from "./guest-view.js";
import {guestsView} from "./guests-view.js";
import {imagesView} from "./images-view.js";
import {jobList} from "./job-dialog.js";
import {readJobs} from "./jobs.js";
import {causeList, labelOf, needsLook, renderPoints} from "./points.js";
import {tasksView} from "./tasks.js";
import {followTheme} from "./theme.js";
import {badge, busy, card, notice} from "./widgets.js";

/** @typedef {import("./feed.js").Feed} Feed */

/** @type {Record<string, string>} */
const VERDICTS = {well: "Protected", reduced: "Protection is reduced", bad: "Not protected"};

const TABS = {"": "Cluster", guests: "Guests", images: "Images", tasks: "Tasks"};

const title = el("div"), tabs = el("div"), limited = el("div"), jobs = jobList(), content = el("div");
const causes = causeList();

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
        status && card("Remedies", [], renderPoints(status.points.filter(needsLook))),
    );
}

/** @param {Status} status @param {string[]} path @returns {[string, () => View]} */
function chooseView(status, [tab, guest]) {
    if (tab === "images" && access.mayRead) return ["images", () => imagesView(status)];
    if (tab === "tasks" && access.mayRead) return ["tasks", tasksView];
    if (tab !== "guests") return ["cluster", clusterView];
    if (!guest) return ["guests", () => guestsView(status)];
    if (status.guests.some(each => each.name === guest)) return [`guest ${guest}`, () => guestView(status, guest)];
    return [`no ${guest}`, () => ({element: notice("none", `No such guest: ${guest}`), update() {}, stop() {}})];
}

/** @param {Status | null} status */
function renderTitle(status) {
    const names = new Set(status?.points.filter(point => point.level !== "well").map(labelOf));
    const why = el("a", {href: "#/", click: () => window.setTimeout(() => {
        content.querySelector("[aria-label=Protection]")?.scrollIntoView();
    }, 100)}, [...names].join(", "));
    return el(
        "div", {class: "title"}, el("h1", {}, status?.cluster || "Cluster"),
        status && badge(status.level, VERDICTS[status.level]), names.size > 0 && why,
        status && (feed?.behindS
            ? busy(`Outdated: the cluster changed ${formatDuration(feed.behindS)} ago`)
            : el("span", {class: "hint"}, `as ${feed?.node} sees it`)),
    );
}

function render() {
    const status = feed?.isQuorate ? feed.status : null, path = cockpit.location.path;
    document.body.classList.toggle("is-lost", Boolean(feed?.isLost));
    document.body.classList.toggle("is-behind", Boolean(status && feed?.behindS));
    const levels = status?.points.map(({name, level}) => [name, level]);
    show(title, [status?.cluster, levels, feed?.node, feed?.behindS], () => renderTitle(status));
    show(tabs, [path[0], access.mayRead], () => el(
        "nav", {}, ...Object.entries(TABS).slice(0, access.mayRead ? undefined : 2).map(([tab, label]) => el(
            "a", {href: `#/${tab}`, "aria-current": tab === (path[0] ?? "") && "page"}, label,
        )),
    ));
    causes.update(status, feed?.at ?? 0);
    jobs.hidden = !access.isAdmin || Boolean(feed?.isLost);
    limited.hidden = access.isAdmin || !status;
    const [name, makeView] = status ? chooseView(status, path) : ["", null];
    if (name !== viewName) {
        view?.stop();
        [view, viewName] = [makeView && makeView(), name];
        fill(content, view?.element);
        window.scrollTo(0, 0);
    }
    if (status && feed) view?.update(status, feed);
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
document.body.append(el("header", {}, title, tabs), el("main", {}, causes.element, limited, jobs, content));
cockpit.addEventListener("locationchanged", render);
cockpit.addEventListener("visibilitychange", changeVisibility);
watchAccess(startAfresh);
render();
