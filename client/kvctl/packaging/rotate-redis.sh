#!/bin/bash
# Replaces a password of Redis 6.2 or later, for `kvctl secret rotate`. Run it on the server, as root.
# A single user has both passwords for a while. With `--users A,B`, the new user gets the rules of the present one.
#
#   --user NAME        the user, if kvctl has no --user-key [default: default]
#   --config FILE      the server's settings [default: /etc/redis/redis.conf]
#   --port PORT        [default: that of the settings]
#   --host ADDRESS     [default: 127.0.0.1]
#   --admin-file FILE  the password of the script's own user [default: /etc/holdfast/redis-PORT.password]
#
# Redis has no administrator without a password, so the first call creates the user holdfast-rotate. For that, it logs in as the
# user default, with REDISCLI_AUTH or the requirepass of the settings.
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$(realpath "$0")")/rotate-common.sh"

ADMIN=holdfast-rotate

# Prints the last value of a setting, without quotes.
setting() {
    [ ! -r "$config" ] || sed -En "s/^[[:space:]]*$1[[:space:]]+[\"']?(.*[^\"'[:space:]])[\"']?[[:space:]]*\$/\\1/p" "$config" | tail -n 1
}

cli() { redis-cli -e -h "$host" -p "$port" "$@"; }

admin() { REDISCLI_AUTH=$admin_password cli --user $ADMIN "$@"; }

as_default() {
    if [ -n "$first_password" ]; then REDISCLI_AUTH=$first_password cli "$@"; else cli "$@"; fi
}

# Usage: set_user NAME RULE...
# Adds the password. Redis gets only its hash.
set_user() { printf '#%s' "$hash" | admin -x ACL SETUSER "$@" >/dev/null; }

# Prints the rules of a user; nothing if there is no such user.
rules() {
    admin ACL LIST | while read -r _ name found; do
        [ "$name" != "$1" ] || echo "$found"
    done
}

# Prints the patterns of the keys of a user that is on.
patterns_of() {
    rules "$1" | sed -nE '/(^| )on /p' | tr ' ' '\n' | sed -nE 's/^(%[RW]+)?~//p'
}

# Without this, a restart would bring the old passwords back.
save() {
    local file
    file=$(admin CONFIG GET aclfile | sed 1d)
    if [ -n "$file" ]; then admin ACL SAVE; else admin CONFIG REWRITE; fi >/dev/null ||
        fail "Redis cannot save its users; let it write to its aclfile or to its settings"
}

log_in_as_admin() {
    if [ -s "$admin_file" ]; then
        admin_password=$(<"$admin_file")
        [ "$(admin ACL WHOAMI 2>/dev/null)" != $ADMIN ] || return 0
    else
        admin_password=$(random_text)
        mkdir -p "$(dirname "$admin_file")"
        (umask 077 && echo "$admin_password" >"$admin_file")
        sync "$admin_file" "$(dirname "$admin_file")"
    fi
    printf '#%s' "$(printf %s "$admin_password" | digest sha256)" |
        as_default -x ACL SETUSER $ADMIN reset on +acl '+config|get' '+config|rewrite' '+client|kill' >/dev/null ||
        fail "could not create the user $ADMIN at $host:$port; check the address, or set REDISCLI_AUTH to the password of the user default"
}

# A user that is off gets exactly the rules of the present one. A user that is on may be in use, and keeps its own.
set_login() {
    local own present words word copied=()
    ! have_other_purposes "$patterns" "$old_patterns" || fail "$user is on, and has other keys than $old_user; choose other --users"
    own=$(rules "$user")
    present=$(rules "$old_user")
    if [[ " $own " != *" on "* && " $present " == *" on "* ]]; then
        read -ra words <<<"$present"
        copied=(reset)
        for word in "${words[@]}"; do
            [[ $word == nopass || $word == '#'* ]] || copied+=("$word")
        done
    elif [ -z "$own" ]; then
        fail "there is no user $user; create it with the rules of the service"
    fi
    # Such a user takes any password, and its first one would end the logins without one.
    [[ " $own " == *" on "* && " $own " == *" nopass "* ]] || set_user "$user" "${copied[@]}" on
    save
    printf %s "$password" | cli -x AUTH "$user" >/dev/null || fail "$user cannot log in at $host:$port"
}

revoke_login() {
    local old
    ! have_other_purposes "$patterns" "$old_patterns" || leave_unrelated_user
    set_user "$user" resetpass
    old=$(rules "$old_user")
    if [[ -n $old && $old_user != "$user" ]]; then
        admin ACL SETUSER "$old_user" off resetpass >/dev/null
    fi
    save
    if [ -n "$old" ] && is_urgent; then
        admin CLIENT KILL USER "$old_user" >/dev/null
    fi
}

config=/etc/redis/redis.conf port='' host=127.0.0.1 admin_file=''
read_call 'user config port host admin-file' "$@"
if [ -z "${HOLDFAST_USER-}" ]; then
    user=${user:-default}
    old_user=$user
elif [ "$user" != "$HOLDFAST_USER" ]; then
    fail "--user differs from the user in the store; remove it"
fi
check_names "$user" "$old_user"
[[ $user != "$ADMIN" && $old_user != "$ADMIN" ]] || fail "$ADMIN is the user of this script; give the service another one"
port=${port:-$(setting port)}
port=${port:-6379}
admin_file=${admin_file:-/etc/holdfast/redis-$port.password}
first_password=${REDISCLI_AUTH:-$(setting requirepass)}
unset REDISCLI_AUTH
hash=$(printf %s "$password" | digest sha256)
log_in_as_admin
patterns=$(patterns_of "$user")
old_patterns=$(patterns_of "$old_user")
"${action}_login"
