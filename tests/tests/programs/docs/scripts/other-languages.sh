# The steps that comments in docs/guides/other-languages.md name as @NAME. Each section runs by itself.

## read-values
runuser -u billing -- python3 -c '
import hvac
vault = hvac.Client("http://127.0.0.1:8200", token=open("/run/kvagent/billing.token").read())
assert vault.secrets.kv.v2.read_secret_version("billing/db")["data"]["data"]["password"]
assert vault.secrets.transit.encrypt_data("billing-data", "aGk=")["data"]["ciphertext"]'
