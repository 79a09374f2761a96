# The steps that comments in docs/guides/sdk.md name as @NAME. Each section runs by itself.

## run-service-change
test "$(kvctl --context identity/billing.toml get billing/timeout_seconds)" = 45
kvctl --context identity/billing.toml secret get billing/password --reason test >/dev/null
