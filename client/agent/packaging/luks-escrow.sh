#!/bin/sh
# Makes the secret on standard input the recovery key of a LUKS2 device, for [[escrow]] of kvagent:
#
#   luks-escrow.sh [--check] DEVICE KEY-FILE [OPTION OF luksAddKey...]
#
# KEY-FILE opens the device. Token 31 describes the recovery key, and token 30 a replacement that is under way. The script
# adds the new key before it removes the old one, so a deposited key works whenever it is interrupted.
#
# With --check it only reads the header, and exits with 3 if the key HOLDFAST_ESCROW_ID is gone. The next line tells kvagent so.
# holdfast-escrow: --check
set -eu
action=apply
if [ "$1" = --check ]; then action=check; shift; fi
device=$1 key_file=$2
shift 2

fail() { echo "$*" >&2; exit 1; }
read_header() { header=$(cryptsetup luksDump "$device" </dev/null); }
tokens() { printf '%s\n' "$header" | sed '1,/^Tokens:/d;/^Digests:/q'; }
is_marked() { tokens | grep -q "^  $1: holdfast-escrow\$"; }
is_used() { printf '%s\n' "$header" | grep -q "^  $1: luks2"; }
# slot_field SLOT NAME
slot_field() { printf '%s\n' "$header" | sed -n "/^  $1: luks2\$/,/Digest ID:/s/.*$2://p" | tr -d ' \t'; }
volume() { printf '%s\n' "$header" | sed -n '/^Digests:/,$s/.*Digest://p' | head -n 1 | tr -d ' \t'; }
# token_field TOKEN NAME
token_field() {
    is_marked "$1" || return 0
    token=$(cryptsetup token export --token-id "$1" "$device" </dev/null)
    printf %s "$token" | tr -d ' \t\n' | sed -n "s/.*\"$2\":\\[*\"\\([^\"]*\\)\".*/\\1/p"
}
# is_ours SLOT SALT. A user may have changed the key into a passphrase, which changes its salt. Earlier releases noted no salt.
is_ours() { is_used "$1" && { [ -z "$2" ] || [ "$2" = "$(slot_field "$1" Salt)" ]; }; }

read_header
old=$(token_field 31 keyslots)
salt=$(token_field 31 salt)

if [ $action = check ]; then
    id=$(token_field 31 id)
    if [ "$id" = "$HOLDFAST_ESCROW_ID" ] && is_ours "$old" "$salt" && [ "$(slot_field "$old" Priority)" != ignored ]; then
        exit 0
    fi
    exit 3
fi

wrong_key="cannot change the keys of $device; check that $key_file opens it"
# Asks for the key, so the last one that opens the device is never removed.
remove() { cryptsetup luksKillSlot --key-file "$key_file" "$device" "$1" </dev/null || fail "$wrong_key"; read_header; }
# mark TOKEN FIELDS. Before version 2.5, cryptsetup cannot replace a token.
mark() { unmark "$1"; printf '{"type":"holdfast-escrow",%s}' "$2" | cryptsetup token import --token-id "$1" "$device"; read_header; }
unmark() { if is_marked "$1"; then cryptsetup token remove --token-id "$1" "$device" </dev/null; read_header; fi; }

if tokens | grep '^  3[01]: ' | grep -qv holdfast-escrow; then
    fail "token 30 or 31 of $device is in use; move it to another number"
fi

# A re-encryption changes the salt too, but the slot then still has the recovery key.
before_volume=$(token_field 31 volume)
if [ -n "$before_volume" ] && [ "$before_volume" != "$(volume)" ]; then salt=$(slot_field "$old" Salt); fi

if is_marked 30; then
    # A replacement was interrupted. It is complete if token 31 names the new key, and is undone otherwise.
    added=$(token_field 30 new)
    before=$(token_field 30 old)
    before_salt=$(token_field 30 salt)
    if [ "$old" = "$added" ]; then
        if is_ours "$before" "$before_salt"; then remove "$before"; fi
    else
        old=$before salt=$before_salt
        if is_ours "$old" "$salt" && ! is_marked 31; then mark 31 "\"keyslots\":[\"$old\"],\"id\":\"\",\"salt\":\"$salt\""; fi
        if is_used "$added"; then remove "$added"; fi
    fi
elif is_marked 31 && [ -z "$salt$before_volume" ]; then
    # Earlier releases owned the slots 30 and 31, and could leave a key in the other one.
    for slot in 30 31; do
        if [ -z "$old" ] && is_used $slot; then old=$slot; fi
        if [ $slot != "$old" ] && is_used $slot; then remove $slot; fi
    done
fi
if is_ours "$old" "$salt"; then salt=$(slot_field "$old" Salt); else old=''; fi

new=31
while is_used $new; do new=$((new - 1)); done
[ $new -ge 0 ] || fail "$device has no free key slot; remove a key"
mark 30 "\"keyslots\":[],\"new\":\"$new\",\"old\":\"$old\",\"salt\":\"$salt\""
# A random key of this length needs no slow derivation.
if ! cryptsetup luksAddKey --key-file "$key_file" --key-slot $new --pbkdf pbkdf2 --pbkdf-force-iterations 1000 "$@" \
    "$device" /dev/stdin; then
    # Somebody else may take that slot before the next attempt.
    unmark 30
    fail "$wrong_key"
fi
read_header
# For the person at a locked machine: cryptsetup token export --token-id 31 DEVICE
mark 31 "\"keyslots\":[\"$new\"],\"id\":\"$HOLDFAST_ESCROW_ID\",\"salt\":\"$(slot_field $new Salt)\",\"volume\":\"$(volume)\""
if [ -n "$old" ]; then remove "$old"; fi
unmark 30
