#!/bin/sh
# Makes the secret on standard input the recovery key of a LUKS2 device, for [[escrow]] of kvagent:
#
#   luks-escrow.sh [--check] DEVICE KEY-FILE [OPTION OF luksAddKey...]
#
# KEY-FILE opens the device. Key slots and tokens 30 and 31 belong to this script. It adds the new key to one slot before it
# removes the old key from the other, so a deposited key works whenever it is interrupted.
#
# With --check it only reads the header, and exits with 3 if the key HOLDFAST_ESCROW_ID is gone. The next line tells kvagent so.
# holdfast-escrow: --check
set -eu
action=apply
if [ "$1" = --check ]; then action=check; shift; fi
device=$1 key_file=$2
shift 2

read_header() { header=$(cryptsetup luksDump "$device" </dev/null); }
has() { printf '%s\n' "$header" | sed '/^Digests:/q' | grep -q "^  $1"; }
is_used() { has "$1: luks2\$"; }
is_marked() { has "$1: holdfast-escrow\$"; }
# Every change of a slot's key changes its salt.
salt() { printf '%s\n' "$header" | sed -n "/^  $1: luks2\$/,/Salt:/s/.*Salt://p" | tr -d ' \t'; }
read_header

if [ $action = check ]; then
    is_marked 31 || exit 3
    token=$(cryptsetup token export --token-id 31 "$device" </dev/null)
    field() { printf %s "$token" | tr -d ' \t\n' | sed -n "s/.*\"$1\":\\[*\"\\([^\"]*\\)\".*/\\1/p"; }
    slot=$(field keyslots) known=$(field salt)
    # The tokens of earlier releases have no salt.
    if [ "$(field id)" = "$HOLDFAST_ESCROW_ID" ] && is_used "$slot" && [ "${known:-$(salt "$slot")}" = "$(salt "$slot")" ]; then
        exit 0
    fi
    exit 3
fi

# Asks for the key, so the last one that opens the device is never removed.
remove() { cryptsetup luksKillSlot --key-file "$key_file" "$device" "$1" </dev/null; }
# mark TOKEN SLOTS ID SALT
mark() { printf '{"type":"holdfast-escrow","keyslots":[%s],"id":"%s","salt":"%s"}' "$2" "$3" "$4" |
    cryptsetup token import --token-id "$1" "$device"; }
unmark() { cryptsetup token remove --token-id "$1" "$device" </dev/null; }

# Before version 2.5, cryptsetup cannot replace a token. So token 30 marks the slots as ours while token 31 changes.
if ! is_marked 30; then
    if ! is_marked 31 && has '3[01]: ' || printf '%s\n' "$header" | sed '1,/^Tokens:/d;/^Digests:/q' | grep -q '^  30: '; then
        echo "key slot or token 30 or 31 of $device is in use; move it to another number" >&2
        exit 1
    fi
    mark 30 '' '' ''
fi

if is_used 30 && ! is_used 31; then new=31 old=30; else new=30 old=31; fi
# Both are used after an interruption, and both keys are deposited.
if is_used $new; then remove $new; fi

# A random key of this length needs no slow derivation.
cryptsetup luksAddKey --key-file "$key_file" --key-slot $new --pbkdf pbkdf2 --pbkdf-force-iterations 1000 "$@" \
    "$device" /dev/stdin
if is_used $old; then remove $old; fi

# For the person at a locked machine: cryptsetup token export --token-id 31 DEVICE
read_header
if is_marked 31; then unmark 31; fi
mark 31 "\"$new\"" "$HOLDFAST_ESCROW_ID" "$(salt $new)"
unmark 30
