#!/bin/sh
# Usage: boot.sh ROOT CGROUP [NETWORK]
# Boots the system in ROOT, without a network or in the namespace with the file NETWORK.
# All its processes stay below CGROUP, and its mounts end with them.
set -eu

echo $$ >"$2/cgroup.procs"
root=$1 network=--private-network
if [ $# = 3 ]; then
    network=--capability=CAP_NET_ADMIN
    set -- nsenter --net="$3"
else
    set --
fi
# With its own /run, /proc and cgroup root, systemd-nspawn works the same on machines with and without systemd.
# shellcheck disable=SC2016 # The inner shell expands $1 and $2.
exec "$@" unshare --cgroup --pid --kill-child --mount-proc sh -euc '
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /sys/fs/cgroup
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    exec systemd-nspawn --directory "$1" --boot "$2" --drop-capability=CAP_SYS_TIME --register=no --keep-unit --link-journal=no
' boot "$root" $network
