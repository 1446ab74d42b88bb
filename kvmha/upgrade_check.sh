# shellcheck shell=sh
# sh upgrade_check.sh [ROOT]: exit with 1 and the reasons if this version must not be installed on this node.
#
# It changes nothing, and uses nothing of kvmha: each package runs this text before its first file is unpacked, and
# kvmha install-agents before its first link. Of the system in a folder ROOT only the stored CIB is read.
set +e

# The oldest release beside which this one runs, and from which a running node is upgraded.
oldest=0.4

# What a node says of itself: its release, whether its cluster runs, and the members and DRBDPrimary resources of its CIB.
probe=$(
    cat << 'END'
root=$1
sed -n 's/^__version__ = "\(.*\)"$/release \1/p' "$root/usr/lib/ocf/lib/kvmha/kvmha/__init__.py"
if [ -z "$root" ] && cib=$(timeout 30 cibadmin --query); then
    echo runs
else
    [ -z "$root" ] && [ -d /run/systemd/system ] && systemctl --quiet is-active pacemaker.service && echo runs
    cib=$(cat "$root/var/lib/pacemaker/cib/cib.xml")
fi
tr '\n<' ' \n' << CIB | sed -nE '
    /^node /{ / type="remote"/! s/.* uname="([^"]*)".*/member \1/p; }
    /^(primitive|template) /{ / provider="kvmha"/{ / type="DRBDPrimary"/ s/.* id="([^"]*)".*/primary \1/p; }; }'
$cib<
CIB
echo answers
END
)

# Each line of $reports is NODE KEY [VALUE].
list_nodes() { echo "$reports" | awk -v key="$1" '$2 == key { print $1 }'; }
list_values() { echo "$reports" | awk -v node="$1" -v key="$2" '$1 == node && $2 == key { print $3 }'; }
says() { list_nodes "$2" | grep -qxF -- "$1"; }

is_too_old() {
    release=$(list_values "$1" release)
    [ -n "$release" ] && ! { echo "$oldest" && echo "$release"; } | sort --version-sort --check=quiet
}

refuse() {
    echo "$*" >&2
    is_refused=yes
}

is_refused=
root=${1-}
here=$(uname -n)
reports=$(sh -c "$probe" sh "$root" 2> /dev/null | sed "s/^/$here /")

peers=
if [ -z "$root" ] && [ "$(list_values "$here" member | wc -l)" -gt 1 ]; then
    peers=$(list_values "$here" member | grep -vxF -e "$here" -e "$(echo "$here" | cut -d . -f 1)")
fi
for peer in $peers; do
    # A refusal of ssh, or a peer without power, leaves the report empty.
    report=$(
        timeout 90 ssh -o BatchMode=yes -o ConnectTimeout=10 -l root -- "$peer" sh 2> /dev/null << END
$probe
END
    )
    reports=$(echo "$reports" && echo "$report" | sed "s/^/$peer /")
done

# The stored CIB of a stopped node may be out of date, so it counts only where none is known to run.
running=$(list_nodes runs)
primaries=$(for node in ${running:-$here $peers}; do list_values "$node" primary; done | sort -u | paste -s -d ' ' -)
if [ -n "$primaries" ]; then
    refuse "$primaries: this kvmha has no ocf:kvmha:DRBDPrimary (with kvmha 0.4 and the cluster running on all" \
        "nodes, run kvmha drbd convert)"
fi

step="upgrade all nodes to $oldest first, one minor release at a time"
for node in $here $peers; do
    if says "$node" runs && is_too_old "$node"; then
        refuse "$node: runs kvmha $release, and a running cluster cannot jump to this version ($step;" \
            "or stop the cluster on all nodes)"
    elif says "$here" runs && is_too_old "$node"; then
        refuse "$node: has kvmha $release, which cannot join a node of this version (upgrade $node first)"
    elif ! says "$node" answers && ! says "$here" runs && is_too_old "$here" && [ "${KVMHA_ALL_STOPPED-}" != yes ]; then
        refuse "$node: does not answer root's ssh, and may run kvmha $release, from which a running cluster cannot" \
            "jump to this version ($step; or stop the cluster on all nodes, and set KVMHA_ALL_STOPPED=yes)"
    fi
done

[ -z "$is_refused" ]
