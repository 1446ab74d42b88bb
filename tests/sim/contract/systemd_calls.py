"""Scripts that use systemd as kvmha does, with what they print: on a simulated node, and on a node of the lab."""

from __future__ import annotations

PROLOGUE = """\
exec 2>&1
cd /run
until_gone() { while systemctl --quiet is-active "$1"; do sleep 0.1; done; }
until_there() { until [ -e "$1" ]; do sleep 0.1; done; }
"""

CALLS = {
    "a unit that does not exist": (
        """for verb in is-active start stop restart reset-failed is-enabled cat; do
            systemctl $verb played.service; echo $?
        done""",
        """inactive
        3
        Failed to start played.service: Unit played.service not found.
        5
        Failed to stop played.service: Unit played.service not loaded.
        5
        Failed to restart played.service: Unit played.service not found.
        5
        Failed to reset failed state of unit played.service: Unit played.service not loaded.
        1
        Failed to get unit file state for played.service: No such file or directory
        1
        No files found for played.service.
        1""",
    ),
    "there is one service of a name, until it ends": (
        """systemd-run --quiet --collect --unit=played sleep 60; systemctl is-active played
        systemd-run --quiet --collect --unit=played true; echo $?
        systemctl restart played; systemctl is-active played
        systemctl stop --no-block 'playe*.service'; until_gone played; systemctl stop played 2>/dev/null
        systemctl show --property=LoadState --value played""",
        """active
        Failed to start transient service unit: Unit played.service was already loaded or has a fragment file.
        1
        active
        not-found""",
    ),
    "a service that fails is kept unless it is collected": (
        """systemd-run --quiet --unit=played false; until_gone played; systemctl is-active played; echo $?
        systemctl reset-failed played; systemctl is-active played
        systemd-run --quiet --collect --unit=played false; until_gone played; systemctl is-active played""",
        """failed
        3
        inactive
        inactive""",
    ),
    "a killed service is cleaned up after and restarted, and one that exits is not": (
        """systemd-run --quiet --collect --unit=played --property=Restart=on-abnormal \\
            --property='ExecStopPost=-/bin/sh -c "echo post >>/run/played"' \\
            sh -c '[ ! -e /run/played ] || { touch /run/played2; exit 1; }; touch /run/played1; sleep 60'
        until_there played1; systemctl kill --kill-who=main --signal=KILL played; until_there played2
        until [ "$(systemctl is-active played)" = inactive ]; do sleep 0.1; done
        cat played; rm played played1 played2""",
        """post
        post""",
    ),
    "a stop tells all processes, and lets a trap run": (
        """systemd-run --quiet --collect --unit=played \\
            sh -c "trap 'echo trapped >/run/played' EXIT; trap 'exit 1' TERM; touch /run/played; sleep 600"
        until_there played; sleep 0.5; systemctl stop played; cat played; rm played""",
        "trapped",
    ),
    "a timer starts its service unless it is stopped": (
        """systemd-run --quiet --collect --unit=played --on-active=10min touch /run/never
        systemctl is-active played.timer played.service; systemctl stop played.timer
        systemd-run --quiet --collect --unit=played --on-active=0.1 --timer-property=AccuracySec=10ms touch /run/played
        until_there played; until_gone played.timer; rm played; ls never""",
        """active
        inactive
        ls: cannot access 'never': No such file or directory""",
    ),
    "a unit whose condition fails is skipped, and one that is masked is refused": (
        """systemctl start kvmha-cold-start; echo $?; systemctl is-active kvmha-cold-start
        systemctl --quiet --runtime mask kvmha-cold-start; systemctl start kvmha-cold-start; echo $?
        systemctl --quiet --runtime unmask kvmha-cold-start; systemctl is-enabled kvmha-cold-start
        systemctl is-enabled kvmha-exporter; echo $?""",
        """0
        inactive
        Failed to start kvmha-cold-start.service: Unit kvmha-cold-start.service is masked.
        1
        enabled
        disabled
        1""",
    ),
    "the cluster's units": (
        """systemctl show --property=RequiredBy --value corosync
        for key in Id LoadState TimeoutStartUSec TimeoutStopUSec; do
            systemctl show --property=$key --value pacemaker corosync | grep .
        done""",
        """pacemaker.service
        pacemaker.service
        corosync.service
        loaded
        loaded
        1min
        1min 30s
        30min
        1min 30s""",
    ),
    "what a service prints is in the journal": (
        """systemd-cat --identifier=played echo one
        until journalctl --output=cat --identifier=played --lines=1 | grep one; do sleep 0.1; done""",
        "one",
    ),
}


def run_script(name, run):
    """Return what a script prints, and what it should print. ``run`` returns the output of a command."""
    script, expected = CALLS[name]
    return run("sh", "-c", f"{PROLOGUE}{script}\ntrue").splitlines(), [line.strip() for line in expected.splitlines()]
