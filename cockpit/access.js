// What the user may do: all with administrative access, as the switch at the top of Cockpit gives it; or only watch.
// This decides what is shown. What is allowed is for sudo and Pacemaker to say.

const WATCHERS = "kvmha-watchers";

export const TURN_ON = "Turn on administrative access at the top of Cockpit";

export const access = {
    user: "", isAdmin: false,
    /** Without administrative access, and in the group that may ask kvmha's questions by sudo. */
    isWatcher: false,
    /** Either of the two: guests' details, disks, snapshots, backups and load can be read. */
    mayRead: false,
};

/**
 * Return why a user without administrative access does not get something.
 * @param {string} what In the plural.
 */
export function describeLimit(what) {
    return access.isWatcher ? `You may only watch: ${what} are for administrators.` : `${TURN_ON} for ${what}.`;
}

/** Return what a user can do for whom the cluster cannot be read. */
export function describeNoAccess() {
    return `${TURN_ON}. Without it, only the group haclient can read, and the group ${WATCHERS}, which may only watch.`;
}

/**
 * Call back once that is known, and whenever it changes.
 * @param {() => void} onChange
 */
export async function watchAccess(onChange) {
    const user = await cockpit.user();
    const superuser = cockpit.dbus(null, {bus: "internal"}).proxy("cockpit.Superuser", "/superuser");
    const update = () => {
        if (superuser.Current === "init") return;
        const isAdmin = user.id === 0 || (superuser.valid && superuser.Current !== "none");
        if (access.user && isAdmin === access.isAdmin) return;
        const isWatcher = !isAdmin && user.groups.includes(WATCHERS);
        Object.assign(access, {user: user.name, isAdmin, isWatcher, mayRead: isAdmin || isWatcher});
        onChange();
    };
    superuser.wait(update);
    superuser.addEventListener("changed", update);
}
