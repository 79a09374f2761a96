# The steps that comments in docs/guides/alerts.md name as @NAME. Each section runs by itself.

## test-receiver
eventually sh -c 'journalctl -t holdfast-alert | grep Holdfast'

## result
kvctl alert list | grep 'from critical'
