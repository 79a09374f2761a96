#!/usr/bin/env bash
# Usage: container.sh FOLDER FUNCTION
# Builds the image from the system in FOLDER/base and the package in FOLDER/packages, and calls a function of
# this script with it.
# Needs namespaces of its own for mounts and processes, so that nothing stays behind.
set -eux -o pipefail
script=$(realpath "$0")
packaging=$(realpath "$(dirname "$0")/../../../../server/packaging")
folder=$(realpath "$1")
cd "$folder"

eventually() {
    local deadline=$((SECONDS + 120))
    until "$@"; do ((SECONDS < deadline)) || return; sleep 0.2; done
}
compose() { podman-compose --project-name test --podman-run-args=--user=4242 "$@"; }
kvctl_on() { podman exec --interactive --user root "test_$1_1" kvctl "${@:2}"; }
address_of() { podman inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "test_$1_1"; }
answers() { [ "$(curl --silent --noproxy '*' --output /dev/null --write-out '%{http_code}' "http://$(address_of "$1"):7201/$2")" = "$3" ]; }

replace_containers() {
    cp "$packaging/compose.yaml" .
    mkdir -m 0700 secrets
    for name in cluster recovery; do
        openssl rand -hex 32 | install -m 0644 /dev/stdin secrets/$name
    done

    # The names of the others do not resolve yet.
    compose up --detach n1
    eventually answers n1 healthz 200
    answers n1 readyz 503
    if podman healthcheck run test_n1_1; then false; fi
    compose up --detach n2 n3
    for node in n1 n2 n3; do eventually answers $node readyz 200; done
    podman healthcheck run test_n1_1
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
}

docker() {
    if [ "$1" = compose ]; then docker-compose "${@:2}"; else podman "$@"; fi
}
has_password() { [ "$(docker compose exec shop cat /srv/holdfast/shop/current/password)" = "$1" ]; }
sidecar_reports() {
    ! podman healthcheck run holdfast-shop-agent-1 && [[ $(podman inspect --format '{{json .State.Health}}' holdfast-shop-agent-1) = *"$1"* ]]
}
has_members() { [ "$(docker compose exec -u root n1 kvctl member list | grep -c ' voter ')" = "$1" ]; }

# Podman leaves this to the timers of systemd.
run_health_checks() {
    set +ex
    while sleep 1; do
        for container in $(podman ps --quiet --filter health=starting --filter health=unhealthy); do
            podman healthcheck run "$container"
        done
    done
}

# FOLDER/guide.sh has the commands of the guide.
follow_guide() {
    export DOCKER_HOST=unix:///run/podman.sock
    podman system service --time 0 $DOCKER_HOST &
    run_health_checks >/dev/null 2>&1 &
    eventually test -S /run/podman.sock
    podman tag holdfast docker.io/library/holdfast
    mkdir server && ln -s "$packaging" server/packaging
    # shellcheck source=/dev/null
    . ./guide.sh
    docker compose down
}

show_logs() {
    tail --lines 20 "$folder"/*.out || true
    for container in $(podman ps --all --quiet); do podman logs --names --tail 20 "$container"; done
}

# The build needs the machine's network for apt.
if [ $# = 2 ]; then
    for place in /run /dev/shm /var/lib/containers /etc/containers/networks; do
        mount --mkdir -t tmpfs tmpfs $place
    done
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mkdir storage && mount --bind storage /var/lib/containers
    printf '[containers]\ncgroups="disabled"\ndefault_ulimits=[]\n[engine]\ncgroup_manager="cgroupfs"\nevents_logger="none"\n' >containers.conf
    export CONTAINERS_CONF=$PWD/containers.conf
    tar -C base -c . | podman import - base
    buildah build --isolation chroot --pull-never --build-arg BASE=localhost/base -f "$packaging/Containerfile" -t holdfast packages
    exec unshare --net "$script" . "$2" built
fi

# The trace and the logs must not go to the files that collect the output of the guide.
exec 3>&2
BASH_XTRACEFD=3
trap '[ $? = 0 ] || show_logs >&3 2>&3' EXIT
ip link set lo up
"$2"
