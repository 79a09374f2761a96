# shellcheck shell=sh
# What each line of the scripts can use.

umask 077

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
