# Ends what divert_agents has begun: each program is the one that dpkg has unpacked since, or else the one of before.
before=/var/lib/kvmha/before-upgrade

# restore_programs FOLDER FOLDER-OF-COPIES
restore_programs() {
    for copy in "$2"/*; do
        program=$1/${copy##*/}
        [ "$(dpkg-divert --truename "$program")" = "$program.kvmha-new" ] || continue
        if [ -e "$program.kvmha-new" ]; then
            mv "$program.kvmha-new" "$program"
        elif [ ! -e "$program" ] || grep -qF "$copy" "$program"; then
            cp -a "$copy" "$program.kvmha-now"
            mv "$program.kvmha-now" "$program"
        fi
        dpkg-divert --quiet --local --no-rename --remove "$program"
    done
}

restore_agents() {
    restore_programs /usr/lib/kvmha "$before/lib/kvmha/handlers"
    restore_programs /usr/lib/ocf/resource.d/kvmha "$before/resource.d/kvmha"
    rm -f "$before/can-abort"
}

# dpkg has put the old library back, but cleans up no diverted file.
abort_upgrade() {
    [ -e "$before/can-abort" ] || return 0
    rm -f /usr/lib/kvmha/*.kvmha-new* /usr/lib/ocf/resource.d/kvmha/*.kvmha-new*
    restore_agents
}
