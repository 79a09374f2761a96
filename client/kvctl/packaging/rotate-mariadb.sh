#!/bin/bash
# Replaces a login of MariaDB, for `kvctl secret rotate --user-key KEY --users A,B`. Run it on the server, as root.
# The new user gets the hosts and the rights of the present one.
#
#   --socket PATH   the server's socket [default: that of the client mariadb]
#   --host ADDRESS  where to test the new login [default: 127.0.0.1]
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$(realpath "$0")")/rotate-common.sh"

sql() {
    printf '%s\n' "SET sql_log_off = 1, slow_query_log = 0, sql_mode = '';" "$1" |
        mariadb --protocol=socket ${socket:+--socket="$socket"} --batch --raw --skip-column-names --skip-print-query-on-error
}

# Usage: hosts USER all|open
# A user has one account for each host. An account is open unless it is locked.
hosts() {
    sql "SELECT Host FROM mysql.global_priv WHERE User = '$1' AND User != '' AND Host != ''
         AND ('$2' = 'all' OR NOT JSON_CONTAINS(Priv, '{\"account_locked\": true}'))"
}

# Usage: grants USER HOST
# Prints the statements that give the rights of this account to the new user.
grants() {
    sql "SHOW GRANTS FOR '$1'@'$2'" |
        sed -E -e "s/ IDENTIFIED BY PASSWORD '[^']*'//" -e "s/ (TO|FOR) \`${1//./\\.}\`@/ \\1 \`$user\`@/" -e 's/$/;/'
}

# Prints the databases, tables and roles in the rights of a user's open accounts.
objects_of() {
    local from
    hosts "$1" open | while read -r from; do
        sql "SHOW GRANTS FOR '$1'@'$from'" | sed -nE -e '/^GRANT USAGE ON /d' -e 's/^GRANT (.* ON )?(.*) TO .*/\2/p'
    done
}

# The hash of mysql_native_password. With it, the server never sees the password.
native_hash() {
    local first
    first=$(digest sha1 | sed 's/../\\x&/g')
    printf '*%s' "$(printf %b "$first" | digest sha1 | tr a-f A-F)"
}

refuse_special_users() {
    local found both="User IN ('$user', '$old_user') AND User != ''"
    # The names come from the store, whose writers must not gain or end the rights of an administrator.
    found=$(sql "SELECT User FROM mysql.user WHERE $both AND 'Y' IN (Super_priv, Create_user_priv) LIMIT 1")
    [ -z "$found" ] || fail "$found is an administrator, which this script does not change; give the service a user of its own"
    found=$(sql "SELECT User FROM mysql.global_priv WHERE $both
        AND (JSON_VALUE(Priv, '$.plugin') != 'mysql_native_password' OR JSON_EXISTS(Priv, '$.auth_or')) LIMIT 1")
    [ -z "$found" ] || fail "$found logs in with another plugin than mysql_native_password, which this script does not support"
}

# Usage: copy_account HOST
# The account stays locked until it has all rights. An open one may be in use, so it loses none.
copy_account() {
    local account="'$user'@'$1'" wanted present open
    sql "CREATE USER IF NOT EXISTS $account ACCOUNT LOCK"
    wanted=$(grants "$old_user" "$1")
    present=$(grants "$user" "$1")
    open=$(hosts "$user" open)
    [ "$present" != "$wanted" ] || return 0
    grep -qxF -- "$1" <<<"$open" || wanted="REVOKE ALL PRIVILEGES, GRANT OPTION FROM $account;
        SET DEFAULT ROLE NONE FOR $account; $wanted"
    sql "$wanted"
}

test_login() {
    local port account
    port=$(sql 'SELECT @@port')
    account=$(MYSQL_PWD=$password mariadb --no-defaults --protocol=tcp --host="$host" --port="$port" --user="$user" \
        --batch --skip-column-names --execute='SELECT CURRENT_USER()' </dev/null) || true
    [[ $account == "$user@"* ]] || fail "$user cannot log in at $host:$port; use --host with an address that its accounts allow"
}

set_login() {
    local copied own hash from
    ! have_other_purposes "$objects" "$old_objects" || fail "$user can log in, and has other rights than $old_user; choose other --users"
    copied=$(hosts "$old_user" open)
    if [ -n "$copied" ]; then own=$(hosts "$user" open); else own=$(hosts "$user" all); fi
    [ -n "$copied$own" ] || fail "there is no user whose rights $user could get; create $user, and grant it the rights of the service"
    hash=$(printf %s "$password" | native_hash)
    while read -r from; do
        [ -z "$from" ] || copy_account "$from"
    done <<<"$copied"
    while read -r from; do
        [ -z "$from" ] || sql "ALTER USER '$user'@'$from' IDENTIFIED BY PASSWORD '$hash' ACCOUNT UNLOCK"
    done <<<"$copied"$'\n'"$own"
    test_login
}

# The accounts stay, because views and triggers run with the rights of the account that has defined them.
revoke_login() {
    local all sessions hash from
    all=$(hosts "$old_user" all)
    [ -n "$all" ] || return 0
    ! have_other_purposes "$objects" "$old_objects" || leave_unrelated_user
    if ! is_urgent; then
        sessions=$(sql "SELECT count(*) FROM information_schema.processlist WHERE BINARY user = '$old_user'")
        require_no_sessions "$sessions"
    fi
    hash=$(random_text | native_hash)
    while read -r from; do
        sql "ALTER USER '$old_user'@'$from' IDENTIFIED BY PASSWORD '$hash' ACCOUNT LOCK"
    done <<<"$all"
    if is_urgent; then
        sql "KILL CONNECTION USER '$old_user'"
    fi
}

socket='' host=127.0.0.1
read_call 'socket host' "$@"
require_two_users MariaDB
check_names "$user" "$old_user"
refuse_special_users
objects=$(objects_of "$user")
old_objects=$(objects_of "$old_user")
"${action}_login"
