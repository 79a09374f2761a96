# The steps that comments in docs/guides/vault-migration.md name as @NAME. Each section runs by itself.

## copy-secrets
curl -fsS -H "X-Vault-Token: $(cat /run/kvagent/billing.token)" -d '{"data": {"password": "hunter2"}}' \
  http://127.0.0.1:8200/v1/secret/data/billing/db

## switch-application
grep -qx hunter2 .last
