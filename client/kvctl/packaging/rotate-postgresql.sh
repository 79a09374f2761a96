#!/bin/bash
# Replaces a login of PostgreSQL, for `kvctl secret rotate --user-key KEY --users A,B`. Run it on the server, as root or postgres.
#
#   --owner ROLE     the role as which both users act [default: that of the present user]
#   --port PORT      the server's port [default: that of psql]
#   --host ADDRESS   where to test the new login [default: localhost]
#   --database NAME  the database of that test [default: one that belongs to the owner, or postgres]
#
# PGHOST names the folder of the server's socket, if psql does not find it.
# shellcheck source-path=SCRIPTDIR
. "$(dirname "$(realpath "$0")")/rotate-common.sh"

# Without a terminal, psql reads a new password from standard input.
admin() {
    local as=()
    [ "$EUID" != 0 ] || as=(runuser -u postgres --)
    "${as[@]}" setsid --wait psql -XqAtw -v ON_ERROR_STOP=1 -d postgres ${port:+-p "$port"} "$@"
}

sql() { admin -c "SET client_min_messages = warning; $1" </dev/null; }

# Prints the name, if there is such a role.
existing() { sql "SELECT rolname FROM pg_roles WHERE rolname = '$1'"; }

# Prints the role that a user becomes at each login, if the user exists. Before the first rotation, the present user is the owner. It
# keeps its tables when its login ends.
owner_of() {
    sql "SELECT coalesce(
            (SELECT substr(setting, length('role=') + 1) FROM unnest(rolconfig) AS setting WHERE setting LIKE 'role=%'),
            nullif('$owner', ''), rolname)
         FROM pg_roles WHERE rolname = '$1'"
}

# Sets `owners` to the different owners of the users, with that of --owner.
find_owners() {
    local new old
    new=$(owner_of "$user")
    old=$(owner_of "$old_user")
    mapfile -t owners < <(printf '%s\n' "$owner" "$old" "$new" | sort -u | sed '/^$/d')
}

# The names come from the store, whose writers must not gain or end the rights of an administrator.
refuse_superusers() {
    local found
    found=$(sql "SELECT named.rolname FROM pg_roles AS named, pg_roles AS super WHERE super.rolsuper
        AND named.rolname IN ('$user', '$old_user', '$owner') AND pg_has_role(named.oid, super.oid, 'MEMBER') LIMIT 1")
    [ -z "$found" ] || fail "$found can act as a superuser, which this script does not change; give the service a role of its own"
}

# psql hashes the password, so the server never sees it. It reads one line, so an earlier password with more stays as it is.
set_password() {
    local output
    [[ $password != *[$'\r\n']* ]] || return 0
    output=$(printf '%s\n' "$password" "$password" | admin -c 'SET log_statement = none' -c "\\password \"$user\"" 2>&1) ||
        fail "could not set the password of $user: $output"
}

test_login() {
    [ -n "$port" ] || port=$(sql 'SHOW port')
    [ -n "$database" ] || database=$(sql "SELECT datname FROM pg_database
        WHERE pg_get_userbyid(datdba) = '$owner' AND datallowconn ORDER BY datname LIMIT 1")
    PGPASSWORD=$password psql -XqAtw -h "$host" -p "$port" -U "$user" -d "${database:-postgres}" -c '' </dev/null ||
        fail "$user cannot log in at $host:$port; allow both users in pg_hba.conf, or use --host and --database"
}

set_login() {
    local found
    refuse_superusers
    find_owners
    ((${#owners[@]} > 0)) || fail "there is no user yet; name the role that owns the tables with --owner"
    ((${#owners[@]} == 1)) ||
        fail "$old_user and $user would act as different roles (${owners[*]}); choose other --users, or correct --owner"
    owner=${owners[0]}
    check_names "$owner"
    refuse_superusers
    found=$(existing "$owner")
    [ -n "$found" ] || fail "the role $owner does not exist; create it, or correct --owner"
    found=$(existing "$user")
    local steps=()
    [ -n "$found" ] || steps+=("CREATE ROLE \"$user\";")
    found=$(existing "$old_user")
    # The service may depend on settings such as search_path. Their text is the user's own, so it must not become a statement.
    [ -z "$found" ] || steps+=("DELETE FROM pg_db_role_setting WHERE setrole = '\"$user\"'::regrole;
        INSERT INTO pg_db_role_setting (setdatabase, setrole, setconfig)
        SELECT setdatabase, '\"$user\"'::regrole, setconfig FROM pg_db_role_setting WHERE setrole = '\"$old_user\"'::regrole;")
    # So each user can change the tables that the other has created.
    [ "$user" = "$owner" ] || steps+=("GRANT \"$owner\" TO \"$user\"; ALTER ROLE \"$user\" SET role = \"$owner\";")
    sql "${steps[*]}"
    set_password
    sql "ALTER ROLE \"$user\" LOGIN"
    test_login
}

revoke_login() {
    local found sessions="FROM pg_stat_activity WHERE usename = '$old_user'"
    found=$(existing "$old_user")
    [ -n "$found" ] || return 0
    refuse_superusers
    find_owners
    ((${#owners[@]} == 1)) || leave_unrelated_user
    if ! is_urgent; then
        found=$(sql "SELECT count(*) $sessions")
        require_no_sessions "$found"
    fi
    sql "ALTER ROLE \"$old_user\" NOLOGIN PASSWORD NULL"
    if is_urgent; then
        sql "SELECT pg_terminate_backend(pid) $sessions" >/dev/null
    fi
}

owner='' port='' host=localhost database=''
read_call 'owner port host database' "$@"
require_two_users PostgreSQL
check_names "$user" "$old_user" "$owner"
# The user postgres may have no access to the working folder.
cd /
"${action}_login"
