# A monitor that fails restarts its guest, and one that starts while dpkg replaces the files finds half of them. So
# agents and handlers run from a copy of the version that goes, until the new one is there whole (restore_agents).
# Files move between kvmha and kvmha-agents, and dpkg unpacks them in either order: the first one makes the copy.
agents=/usr/lib/ocf/resource.d/kvmha
handlers=/usr/lib/kvmha
library=/usr/lib/ocf/lib/kvmha/kvmha
before=/var/lib/kvmha/before-upgrade

# wait_for_end PATTERN SECONDS. Actions under way load parts of themselves late: a migration may take minutes.
wait_for_end() {
    waited=0
    while pgrep -f "$1" > /dev/null; do
        [ "$waited" -lt "$2" ] || return 1
        [ "$waited" != 5 ] || echo "kvmha: waiting until the agents' actions under way are over" >&2
        sleep 1
        waited=$((waited + 1))
    done
}

# wait_for_actions PATTERN-OF-AGENTS PATTERN-OF-HANDLERS. A handler may wait for a person, and so refuses no upgrade.
wait_for_actions() {
    if ! wait_for_end "$1" 600; then
        echo "kvmha: an agent's action has been running for 10 minutes (upgrade again when it is over):" >&2
        pgrep -a -f "$1" >&2 || true
        exit 1
    fi
    wait_for_end "$2" 60 || true
}

copy_agents() {
    wait_for_actions "^python3 -IS $before/resource.d/" "^python3 -IS $before/lib/"
    rm -rf "$before"
    # In these places each program finds the copy of the library.
    mkdir -p "$before/resource.d" "$before/lib/kvmha/handlers"
    cp -aL "$agents" "$before/resource.d/"
    cp -aL "$library" "$before/lib/kvmha/"
    grep -lsx '#!/usr/bin/python3 -IS' "$handlers"/* | xargs -r cp -aL -t "$before/lib/kvmha/handlers"
    sync --file-system "$before"
}

# divert_programs FOLDER FOLDER-OF-COPIES
divert_programs() {
    for copy in "$2"/*; do
        [ -e "$copy" ] || continue
        program=$1/${copy##*/}
        dpkg-divert --quiet --local --no-rename --divert "$program.kvmha-new" --add "$program"
        # In Python too: an interpreter that was started for the old file may read this one.
        cat > "$program.kvmha-now" << END
#!/usr/bin/python3 -IS
import posix, sys
posix.execv("/usr/bin/python3", ["python3", "-IS", "$copy", *sys.argv[1:]])
END
        chmod 755 "$program.kvmha-now"
        mv "$program.kvmha-now" "$program"
    done
}

divert_agents() {
    if [ -d "$before" ] && [ -n "$(dpkg-divert --list '*.kvmha-new')" ]; then
        # Files have been replaced since the copy was made, so a failure of this package must not lead back to them.
        rm -f "$before/can-abort"
    elif [ -d "$agents" ] && [ -d "$library" ]; then
        copy_agents
        touch "$before/can-abort"
    else
        return 0
    fi
    divert_programs "$agents" "$before/resource.d/kvmha"
    divert_programs "$handlers" "$before/lib/kvmha/handlers"
    wait_for_actions "^/usr/bin/python3 -IS $agents/" "^/usr/bin/python3 -IS $handlers/"
}
