# shellcheck shell=sh
# What each line of the scripts can use.

umask 077

# See `have_context`.
[ ! -f "$HOME/admin/admin.toml" ] || export HOLDFAST_CONTEXT="$HOME/admin/admin.toml"

kvctl() { timeout 30 kvctl -o json "$@"; }

# Repeats a command until it succeeds. The test limits the time.
retry() { until "$@" >/dev/null 2>&1; do sleep 0.05; done; }

# prints PATTERN COMMAND...
prints() {
    pattern=$1
    shift
    "$@" | grep -q "$pattern"
}

# The first value of a field in the JSON on standard input.
field() { sed -n "s/^ *\"$1\": \"\{0,1\}\([^\",]*\).*/\1/p" | head -n 1; }

cached_environment() {
    kvagent exec --context shop/shop.toml --prefix shop/ --node db7 --instance cached --reveal --state cache -- \
        printenv mode port password
}

# Settings of an agent that is the only candidate of the service `web`.
service_settings() {
    printf 'context = "%s"\nstate = "%s"\nnode = "db7"\n' "$HOLDFAST_CONTEXT" "$HOME/candidate"
    printf '[[service]]\nname = "web"\nexec = ["/bin/sleep", "600"]\n'
}

# Settings of an agent that deposits a key as the identity `pc1`, and writes it to the file `deposited`.
escrow_settings() {
    printf 'context = "%s"\nstate = "%s"\n' "$HOME/pc1/pc1.toml" "$HOME/machine"
    printf '[[escrow]]\nname = "disk"\nexec = ["/bin/sh", "-c", "cat > %s"]\n' "$HOME/deposited"
}

# Adds the app `till` on a machine in the folder `node`.
add_app() {
    mkdir -p node/etc/till && echo first >node/etc/till/a &&
        kvctl app add till /etc/till --root node --config till.toml --node db7 --check '! grep -q bad node/etc/till/a' --reload true
}

# The options of `kvd run` that are the same on each node of a list.
list_options() {
    echo --members "$N1,$N2,$N3" --cluster-secret-file cluster-secret --recovery-secret-file recovery-secret
}

# have_context OPTION...: a protected folder has no context, so this writes one with the secret that the options name.
have_context() { [ -f "$HOLDFAST_CONTEXT" ] || kvd operator renew --dir n1 --out admin "$@"; }

# A file for `kvctl txn` with more than 512 operations.
large_transaction() {
    echo '{"then": ['
    seq -f '{"delete": "large/%g"},' 600
    echo '{"put": "large/last", "value": "done"}]}'
}

# The ids of the cluster and of its members.
cluster_identity() {
    kvctl status | field cluster_id
    kvctl member list | grep -E '"(id|name|role)"'
}

# voters_are NUMBER
voters_are() { [ "$(kvctl member list | grep -c '"voter"')" = "$1" ]; }

# Gives the folders n1, n2 and n3 free addresses, because the recorded ones may be in use.
move_nodes() {
    for dir in n1 n2 n3; do
        kvd set-address --dir $dir "$(node_name n1)=$N1" "$(node_name n2)=$N2" "$(node_name n3)=$N3" || return
    done
}

# node_name FOLDER
node_name() { sed -n 's/^name = "\(.*\)"$/\1/p' "$1/node.toml" | head -n 1; }

# signal_agents SIGNAL: only those that this script has started in the background.
signal_agents() {
    for pid in $(pgrep -P "$PPID" -x kvagent); do
        [ "$(readlink "/proc/$pid/cwd")" != "$(pwd -P)" ] || kill -s "$1" "$pid"
    done
}
