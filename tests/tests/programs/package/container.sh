#!/usr/bin/env bash
# Usage: container.sh FOLDER
# Builds the image from the system in FOLDER/base and the package in FOLDER/packages, and runs compose.yaml with it.
# Needs namespaces of its own for mounts and processes, so that nothing stays behind.
set -eux -o pipefail
script=$(realpath "$0")
packaging=$(realpath "$(dirname "$0")/../../../../server/packaging")
cd "$1"

eventually() {
    local deadline=$((SECONDS + 120))
    until "$@"; do ((SECONDS < deadline)) || return; sleep 0.2; done
}
compose() { podman-compose --project-name test --podman-run-args=--user=4242 "$@"; }
kvctl_on() { podman exec --interactive --user root "test_$1_1" kvctl "${@:2}"; }
address_of() { podman inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "test_$1_1"; }
answers() { [ "$(curl --silent --noproxy '*' --output /dev/null --write-out '%{http_code}' "http://$(address_of "$1"):7201/$2")" = "$3" ]; }

# The build needs the machine's network for apt.
if [ $# = 1 ]; then
    for folder in /run /dev/shm /var/lib/containers /etc/containers/networks; do
        mount --mkdir -t tmpfs tmpfs $folder
    done
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mkdir storage && mount --bind storage /var/lib/containers
    printf '[containers]\ncgroups="disabled"\ndefault_ulimits=[]\n[engine]\ncgroup_manager="cgroupfs"\nevents_logger="none"\n' >containers.conf
    export CONTAINERS_CONF=$PWD/containers.conf
    tar -C base -c . | podman import - base
    buildah build --isolation chroot --pull-never --build-arg BASE=localhost/base -f "$packaging/Containerfile" -t holdfast packages
    exec unshare --net "$script" . run
fi

trap 'for node in n1 n2 n3; do podman logs --tail 20 test_${node}_1; done' ERR
ip link set lo up
cp "$packaging/compose.yaml" .
mkdir -m 0700 secrets
for name in cluster recovery; do
    openssl rand -hex 32 | install -m 0644 /dev/stdin secrets/$name
done

# The names of the others do not resolve yet.
compose up --detach n1
eventually answers n1 healthz 200
answers n1 readyz 503
compose up --detach n2 n3
for node in n1 n2 n3; do eventually answers $node readyz 200; done
[ "$(podman exec test_n2_1 id -u)" = 4242 ]
printf hunter2 | kvctl_on n1 secret put shop/password -

# Each is replaced by a container with another address, while the others run.
for node in n1 n2 n3; do
    before=$(address_of $node)
    podman stop --time 30 test_${node}_1
    [ "$(podman inspect --format '{{.State.ExitCode}}' test_${node}_1)" = 0 ]
    podman rm test_${node}_1
    compose up --detach $node
    [ "$(address_of $node)" != "$before" ]
    eventually answers $node readyz 200
    kvctl_on $node put shop/$node back
done

compose down
compose up --detach
eventually answers n3 readyz 200
[ "$(kvctl_on n3 get shop/n1)" = back ]
[ "$(kvctl_on n2 secret get shop/password --reason test)" = hunter2 ]
compose down
