// Light or dark, as chosen in Cockpit's menu "Session"; this is what Cockpit's own cockpit-dark-theme.js listens to.

export function followTheme() {
    const system = window.matchMedia("(prefers-color-scheme: dark)");
    const apply = (style = localStorage.getItem("shell:style") || "auto") => {
        document.documentElement.classList.toggle("dark", style === "dark" || (style === "auto" && system.matches));
    };
    window.addEventListener("storage", () => apply());
    window.addEventListener("cockpit-style", event => apply(/** @type {CustomEvent} */ (event).detail.style));
    system.addEventListener("change", () => apply());
    apply();
    // Newer versions of Cockpit, as in Debian 13, have the round shapes of PatternFly 6.
    document.documentElement.classList.toggle("round", Boolean(parent.document.querySelector("[class*=pf-v6-]")));
}
