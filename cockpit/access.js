// Whether the user has administrative access, as the switch at the top of Cockpit gives it.

export const access = {user: "", isAdmin: false};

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
        Object.assign(access, {user: user.name, isAdmin});
        onChange();
    };
    superuser.wait(update);
    superuser.addEventListener("changed", update);
}
