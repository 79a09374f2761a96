# The steps that comments in docs/guides/import-settings.md name as @NAME. Each section runs by itself.

## result
test "$(kvctl secret get billing/db/password)" = correct-horse
kvctl export billing --format properties | grep -qx server.port=9090
