# shellcheck shell=sh
# What the Debian package and the RPM do to the system. This file is inserted into the scripts of both, so it must not
# contain macros of rpm. SYSTEMCTL is the command that stops and restarts units.

has_systemd() {
    [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]
}

reload_units() {
    ! has_systemd || systemctl daemon-reload || true
}

# `kvd init` uses this folder by default, and gives its files to the folder's owner.
create_folder() {
    [ -e /var/lib/holdfast ] || install -d -o holdfast -g holdfast -m 0700 /var/lib/holdfast
}

# Usage: restart_running_units SYSTEMCTL
# The agents come first: those of version 0.2.0 have not started kvagent-handover.target, and would wait for the node.
restart_running_units() {
    has_systemd || return 0
    agents=$(systemctl list-units --plain --no-legend --full 'kvagent@*.service' | cut -d ' ' -f 1)
    for unit in $agents kvagent.service; do
        if refusal=$(refusal_of_agent "$unit"); then
            echo "$unit keeps running with the earlier release, because this one refuses its settings:" >&2
            printf '%s\n' "$refusal" "Correct that, and run: systemctl restart $unit" >&2
        else
            "$1" try-restart "$unit" || true
        fi
    done
    for unit in holdfast.service holdfast-console.service; do
        "$1" try-restart "$unit" || true
    done
}

# Usage: refusal_of_agent UNIT
# Succeeds, and prints why, if the agent runs as root and the new kvagent refuses its settings with the exit code 2.
# The check gets the options, the variables and the working folder of the running agent.
refusal_of_agent() (
    process=/proc/$(systemctl show --property MainPID --value "$1")
    grep -qs '^Uid:[[:space:]]*0[[:space:]]' "$process/status" && cd "$process/cwd" || exit 1
    settings=$(tr '\0' '\n' <"$process/cmdline" | sed -n -e '/^--config$/{n;p;}' -e 's/^--config=//p')
    # shellcheck disable=SC2016
    xargs -0 -a "$process/environ" sh -c 'timeout 60 env -i "$@" /usr/bin/kvagent check --config "$0"; [ $? = 2 ]' \
        "${settings:-/etc/holdfast/kvagent.toml}" 2>&1
)

# Usage: stop_units SYSTEMCTL
stop_units() {
    has_systemd || return 0
    "$1" stop 'kvagent@*.service' holdfast-console.service kvagent.service kvagent-handover.target holdfast.service || true
}

# The drop-ins stay at a removal, because another node may run the service.
name_bound_services() {
    grep -ls '^BindsTo=.*kvagent-guard@' "${DPKG_ROOT:-}"/etc/systemd/system/*.d/*.conf | while read -r file; do
        unit=$(basename "$(dirname "$file")" .d)
        echo "$unit has failover, so it stops within seconds and cannot start without Holdfast."
        echo "If no other node runs it, then delete $file and run: systemctl daemon-reload; systemctl enable --now $unit"
    done
}
