# shellcheck shell=bash
# The steps of daemons.rs for PACKAGE with the floating ADDRESS. Each machine notes in a folder what it has seen at first.
# shellcheck disable=SC2046 # The lists have one word on each line.
trap '[ $? = 0 ] || journalctl --no-pager --lines 30 --unit "kvagent@$APP" $(sed "s/^/--unit /" units services)' EXIT
APP=${PACKAGE%%[-.+]*}
mkdir -p "$PACKAGE" && cd "$PACKAGE" || exit

# The files of all installed packages with the same source, which may have the unit and the settings.
files() {
    local source
    source=$(dpkg-query -Wf '${source:Package}' "$PACKAGE")
    dpkg -L $(dpkg-query -Wf '${source:Package} ${Package}\n' | sed -n "s/^$source //p")
}

# The units that the installation has enabled, and those of init scripts.
units_of_package() {
    files | sed -En 's#.*/systemd/system/([^/@]+\.(service|socket|path))$#\1#p' | while read -r unit; do
        find /var/lib/systemd/deb-systemd-helper-enabled -path "*.wants/$unit" -printf '%f\n'
    done
    files | sed -n 's#^/etc/init.d/##p' | while read -r script; do
        if systemctl show -P SourcePath "$script" | grep -q init.d; then echo "$script.service"; fi
    done
}

# Its own folder in /etc, or else its first file of settings.
settings() {
    files | grep -E '^/etc/[^/]+$' | while read -r path; do
        if [[ $path == /etc/${APP:0:3}* ]]; then echo "0 $path"; else echo "$(dpkg -S "$path" | wc -w) $path"; fi
    done | awk '$1 < 4' | sort -n | cut -d ' ' -f 2
    files | grep -E '^/etc/(default|init.d)/'
}

processes() {
    for group in $(systemctl show -P ControlGroup $(<services)); do
        find "/sys/fs/cgroup$group" -name cgroup.procs -exec cat {} +
    done | grep .
}

# The sockets that listen on more than loopback, without those of UDP clients.
sockets() {
    ss -Hlnptu | grep -Ff <(processes | sed 's/.*/pid=&,/') | awk '$5 !~ /^(127\.|\[::1\]|\[fe80)/ { sub(/.*:/, "", $5); if ($5 + 0 < 32768) print }'
}
ports() { { sockets || true; } | awk '{ print $1 "/" $5 }' | sort -u; }
has_its_ports() { processes && test -z "$(ports | comm -13 - first-ports)"; }
holder() { kvctl service status "$APP" | grep -oP 'running on \Kn.'; }

start_as_installed() {
    units_of_package | sort -u >units
    systemctl enable $(<units)
    systemctl stop $(<units)
    systemctl start $(<units) || true
    for unit in $(<units); do
        if [[ $unit == *.service ]] && systemctl is-active --quiet "$unit"; then echo "$unit"; fi
    done >typed
    { cat typed && systemctl show -P ConsistsOf $(<typed); } | grep -o '[^ ]*\.service' | sort -u >services
    eventually processes
    systemctl show -P UnitFileState $(<units) >states
}

note_the_daemon() {
    ports >first-ports
    processes >first-processes
}

# The command of the tutorial. A refusal must store nothing, and name the options that work.
add() {
    note_the_daemon
    local command=(kvctl app add "$APP" "$(settings | sed -n 1p)" --dns "$APP.example" --address "$ADDRESS/24")
    sed 's/^/--unit /' typed >options
    if ! "${command[@]}" $(<options) --dry-run 2>&1 | tee said; then
        fails kvctl app status "$APP"
        if grep -q 'add --health' said; then
            command+=(--health "pgrep -x $(ps -o comm= "$(sed -n 1p first-processes)")")
        elif grep -q 'with --exclude' said; then
            grep -oP '[^/ ]+(?= is (a|larger) )' said | sed 's/^/--exclude /' >>options
        else
            grep -oP 'use \K--unit .*(?= instead)' said >options
        fi
        "${command[@]}" $(<options) --dry-run 2>&1 | tee said
    fi
    "${command[@]}" $(<options) $(grep -oP '^warning.*; add \K--[^,]*' said)
}

attach() {
    note_the_daemon
    kvctl app attach "$APP" --yes
    fails ps $(<first-processes)
}

# Root reads the key for its workers, so only a daemon that listens without root needs more.
can_open_its_key() {
    local users
    users=$({ sockets || true; } | grep -oP 'pid=\K\d+' | xargs -r ps -o uid= | sort -u) || return 0
    grep -qwE '0|65534' <<<"$users" && return
    for user in $users; do
        setpriv --reuid "$user" --regid "$(id -g "$user")" --init-groups grep -q KEY "/var/lib/kvagent/apps/$APP/certificate/current/key.pem"
    done
}

runs_only_on_its_holder() {
    eventually holder
    if [ "$(holder)" = "$HOSTNAME" ]; then
        eventually has_its_ports
        can_open_its_key
    else
        fails processes
    fi
    for port in $(<first-ports); do
        if [[ $port == tcp/* ]]; then eventually timeout 2 bash -c ": </dev/tcp/$ADDRESS/${port#*/}"; fi
    done
}

has_moved() { holder | grep -v n1; }

is_taken_over() {
    eventually has_moved
    runs_only_on_its_holder
}

has_booted() {
    for unit in holdfast "kvagent@$APP"; do eventually systemctl is-active "$unit"; done
    eventually kvctl app status "$APP"
    runs_only_on_its_holder
    journalctl --grep 'ordering cycle|Found dependency' >cycles || true
    fails grep -Ff units cycles
}

detach() {
    kvctl app detach "$APP"
    fails processes
}

remove() { kvctl app remove "$APP" --yes; }

starts_as_before() {
    eventually has_its_ports
    systemctl show -P UnitFileState $(<units) | diff states -
}
