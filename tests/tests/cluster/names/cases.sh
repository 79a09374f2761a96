# The cases of names.rs. Node N is nN.test, at first at 127.0.0.1N.
set -eux
# Only in the namespaces of the test.
(($$ == 1))

eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        ((SECONDS < deadline))
        sleep 0.1
    done
}

fails_with() {
    if timeout 60 "${@:2}" >output 2>&1; then echo "it has succeeded" >output; fi
    cat output >&2
    grep -q "$1" output
}

name() { echo "${@:2}" >"zone/$1.test"; }
name_servers() { printf 'nameserver %s\n' "$@" >resolv.conf; }
create() { "$KVD" "$1" --dir "n$2" --name "n$2" --listen "127.0.0.1$2:7101" --advertise "n$2.test:7101" "${@:3}"; }
start() { "$KVD" run --dir "n$1" 2>>"n$1.log" & pids[$1]=$!; }
stop() { kill -KILL "${pids[$1]}"; wait "${pids[$1]}" || true; }
has_voters() { (($(through 127.0.0.11 member list | grep -c ' voter') == $1)); }

# Runs kvctl with one endpoint, and without remembered members.
through() {
    local folder=$(mktemp -dp .)
    cp n1/context/{admin.*,ca.crt} "$folder"
    sed -i "/^endpoints/c endpoints = ['$1:7101']" "$folder/admin.toml"
    "$KVCTL" --context "$folder/admin.toml" --timeout 25s "${@:2}"
}

add() {
    create join "$1" --token "$(through 127.0.0.11 member token --name "n$1" | grep -o -m1 'hf1-[^ ]*')"
    start "$1"
}

errors() {
    create init 1
    for case in 'lost.test/looked up.*name servers' '192.0.2.1/does not have that address' '127.0.0.11/uses the port'; do
        if [[ $case = 127* ]]; then
            start 1
            through 127.0.0.11 put key value
        fi
        "$KVD" init --dir "${case%/*}" --listen "${case%/*}:7101"
        fails_with "${case#*/}" "$KVD" run --dir "${case%/*}"
    done
    sed -i 's/n1.test/lost.test/' n1/context/admin.toml
    stop 1
    rm -f n1/context/members-*
    for server in 127.0.0.53 127.0.0.54; do
        name_servers $server
        fails_with 'lost.test:7101 could not be looked up' "$KVCTL" --context n1/context/admin.toml --timeout 1s get key
    done
}

changing_names() {
    create init 1
    start 1
    add 2
    add 3
    eventually through 127.0.0.11 put key value
    name n2 127.0.0.12
    name n3 127.0.0.13
    eventually has_voters 3

    : The first address is frozen.
    name all 127.0.0.13 127.0.0.11
    kill -STOP "${pids[3]}"
    through all.test get key
    stop 3

    : The first address has no majority: n3 finds nobody, and nobody finds n3.
    name n3 127.0.0.99
    echo '127.0.0.99 n1.test n2.test' >nowhere
    unshare --mount sh -c 'mount --bind nowhere /etc/hosts; exec "$KVD" run --dir n3' 2>>n3.log & pids[3]=$!
    eventually bash -c ': </dev/tcp/127.0.0.13/7101'
    through all.test get key
    stop 3

    : n2 returns at another address.
    stop 2
    sed -i s/127.0.0.12/127.0.0.22/ n2/node.toml
    start 2
    name n2 127.0.0.22
    eventually through 127.0.0.11 put key moved
    eventually reaches_n2

    : n1 finds n2 again without any name server.
    name_servers 127.0.0.99
    stop 2
    start 2
    eventually reaches_n2
}

# Runs node N of a list of two, without `--listen`.
start_listed() {
    printf '%032d' 7 >secret
    "$KVD" run --dir "n$1" --members "n1.test:7101,n2.test:7102" --advertise "n$1.test:710$1" --cluster-secret-file secret \
        2>>"n$1.log" & pids[$1]=$!
}

only_ipv6() {
    printf '2001:db8::%s n%s.test\n' 1 1 2 2 >hosts
    mount --bind hosts /etc/hosts
    for n in 1 2; do ip address add "2001:db8::$n/64" dev lo nodad; done
    echo 1 >/proc/sys/net/ipv6/bindv6only
    "$KVD" init --dir alone --advertise n1.test:7109
    grep -F 'listen = "[::]:7109"' alone/node.toml
    start_listed 1
    start_listed 2
    eventually has_voters 2
    stop 2
    start_listed 2
    eventually through n1.test put key value
}

deleted_name() {
    name n2 127.0.0.12
    start_listed 1
    eventually grep -q 'n2.test:7102 does not answer.*refused' n1.log
    rm zone/n2.test
    eventually grep -q 'n2.test:7102 could not be looked up' n1.log
}

reaches_n2() {
    through 127.0.0.11 status -o json >status || true
    python3 -c 'import json; assert any(it["name"] == "n2" and it["reachable"] for it in json.load(open("status"))["members"])'
}

slow_look_ups() {
    name n2 127.0.0.12
    name n3 127.0.0.13
    create init 1
    start 1
    add 2
    name_servers 127.0.0.54 127.0.0.53
    add 3
    eventually has_voters 3
    through n1.test put key value

    stop 3
    fails_with 'n1, n2' "$KVD" recover --dir n3 --yes
    cp -a n3 clone
    stop 2
    start 2
    start 3
    eventually through 127.0.0.13 put key again

    sed -i s/127.0.0.13/127.0.0.23/ clone/node.toml
    fails_with 'n3.test:7101' "$KVD" run --dir clone
}

ip link set lo up
mkdir zone
name n1 127.0.0.11
name_servers 127.0.0.53
echo 'hosts: files dns' >nsswitch.conf
mount --bind resolv.conf /etc/resolv.conf
mount --bind nsswitch.conf /etc/nsswitch.conf
python3 "$(dirname "$0")/server.py" &
eventually getent hosts n1.test
"$1"
