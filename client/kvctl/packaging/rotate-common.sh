# shellcheck shell=bash disable=SC2034 # The scripts that read this file use its variables.
# What the scripts rotate-*.sh share. `kvctl secret rotate` calls them as `SCRIPT [OPTION...] set|revoke`, with the new password on
# standard input. Each call may be repeated. The password never becomes an argument of a program, because all users can read those.
set -euo pipefail
export LC_ALL=C

# The exit code of `revoke` that asks for another call later.
IN_USE=75
user=${HOLDFAST_USER-}
old_user=${HOLDFAST_OLD_USER-}

fail() {
    echo "${0##*/}: $*" >&2
    exit 1
}

# Usage: read_call 'OPTION...' ARGUMENT...
# Sets `action`, `password`, and a variable for each `--OPTION VALUE`.
read_call() {
    local options=$1 name usage
    usage="usage: ${0##*/} [--OPTION VALUE...] set|revoke; the options are: $options"
    shift
    while (($# > 2)); do
        name=${1#--}
        [[ $1 == --* && " $options " == *" $name "* ]] || fail "$usage"
        printf -v "${name//-/_}" %s "$2"
        shift 2
    done
    action=$*
    [[ $action == set || $action == revoke ]] || fail "$usage"
    if IFS= read -r -d '' password; then
        fail "the password contains a zero byte, which this script does not support"
    fi
    [ -n "$password" ] || fail "standard input has no password; let kvctl secret rotate run this script"
}

# These names need no escaping in the commands of any server.
check_names() {
    local name
    for name in "$@"; do
        [[ -z $name || $name =~ ^[A-Za-z0-9_][A-Za-z0-9_.@-]{0,62}$ ]] ||
            fail "the name '$name' is not supported; use at most 63 letters, digits and the characters _.@-"
    done
}

require_two_users() {
    [[ -n $user && $user != "$old_user" ]] ||
        fail "a user of $1 has only one password; give kvctl secret rotate the options --user-key KEY --users A,B"
}

is_urgent() { [ "${HOLDFAST_NOW-}" = 1 ]; }

# Usage: have_other_purposes LINES LINES
# Two users belong to different services if each has a right that the other lacks.
have_other_purposes() {
    [[ -n $1 && -n $2 ]] && grep -qvxF -- "$1" <<<"$2" && grep -qvxF -- "$2" <<<"$1"
}

# For the `revoke` that cancels a `set` which has refused a user.
leave_unrelated_user() {
    echo "$old_user belongs to another service than $user, so its login stays as it is" >&2
    exit 0
}

# Usage: require_no_sessions COUNT
require_no_sessions() {
    if [ "$1" != 0 ]; then
        echo "$old_user still has $1 session(s), so its login stays" >&2
        exit $IN_USE
    fi
}

# Usage: digest sha1|sha256
# Prints the hash of standard input in hexadecimal.
digest() { "$1sum" | cut -d ' ' -f 1; }

random_text() { head -c 32 /dev/urandom | digest sha256; }
