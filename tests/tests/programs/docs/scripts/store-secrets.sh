# The steps that comments in docs/guides/store-secrets.md name as @NAME. Each section runs by itself.

## result
test "$(kvctl secret get billing/db-password)" = 'correct horse'
test "$(kvctl -o json keyring status | jq .epoch)" = 2
