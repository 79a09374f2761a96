#!/bin/sh
# Makes the secret on standard input the recovery key of a LUKS2 device, for [[escrow]] of kvagent:
#
#   luks-escrow.sh DEVICE KEY-FILE [OPTION OF luksAddKey...]
#
# KEY-FILE opens the device. Key slots 30 and 31 belong to this script. It adds the new key to one before it removes the
# old key from the other, so a deposited key works whenever it is interrupted.
set -eu
device=$1 key_file=$2
shift 2

slots=$(cryptsetup luksDump "$device" </dev/null)
is_used() { printf '%s\n' "$slots" | grep -q "^  $1: luks2\$"; }
# Asks for the key, so the last one that opens the device is never removed.
remove() { cryptsetup luksKillSlot --key-file "$key_file" "$device" "$1" </dev/null; }

mark() { printf '{"type":"holdfast-escrow","keyslots":[%s],"id":"%s"}' "$1" "$2" |
    cryptsetup token import --token-id 31 --token-replace "$device"; }

if ! printf '%s\n' "$slots" | grep -q '^  31: holdfast-escrow$'; then
    if printf '%s\n' "$slots" | sed '/^Digests:/q' | grep -q '^  3[01]: '; then
        echo "key slot or token 30 or 31 of $device is in use; move it to another number" >&2
        exit 1
    fi
    mark '' ''
fi

if is_used 30 && ! is_used 31; then new=31 old=30; else new=30 old=31; fi
# Both are used after an interruption, and both keys are deposited.
if is_used $new; then remove $new; fi

# A random key of this length needs no slow derivation.
cryptsetup luksAddKey --key-file "$key_file" --key-slot $new --pbkdf pbkdf2 --pbkdf-force-iterations 1000 "$@" \
    "$device" /dev/stdin
if is_used $old; then remove $old; fi

# For the person at a locked machine: cryptsetup token export --token-id 31 DEVICE
mark "\"$new\"" "$HOLDFAST_ESCROW_ID"
