# The steps that comments in docs/guides/approvals.md name as @NAME. Each section runs by itself.

## prepare
kvctl put billing/timeout 30 --type integer

## propose-change
kvctl -o json change list billing/ | jq -r '.[0].name'

## result
test "$(kvctl -o raw get billing/timeout)" = 60
fails kvctl --context /root/bob/bob.toml put billing/timeout 90
