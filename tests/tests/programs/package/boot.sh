#!/bin/sh
# Usage: boot.sh ROOT CGROUP
# Boots the system in ROOT without a network. All its processes stay below CGROUP, and its mounts end with them.
set -eu

echo $$ >"$2/cgroup.procs"
# With its own /run, /proc and cgroup root, systemd-nspawn works the same on machines with and without systemd.
# shellcheck disable=SC2016 # The inner shell expands $1.
exec unshare --cgroup --pid --kill-child --mount-proc sh -euc '
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /sys/fs/cgroup
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    exec systemd-nspawn --directory "$1" --boot --private-network --register=no --keep-unit --link-journal=no
' boot "$1"
