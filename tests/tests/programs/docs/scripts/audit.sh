# The steps that comments in docs/guides/audit.md name as @NAME. Each section runs by itself.

## prepare
kvctl put shop/mode open
printf example | kvctl secret put shop/db/password -
kvctl role set shop --allow read,write:shop/ --allow reveal+reason:shop/db/
kvctl identity issue alice --role shop
kvctl --context alice/alice.toml put shop/mode closed --note stocktaking
kvctl --context alice/alice.toml secret get shop/db/password --reason "ticket 4711"
fails kvctl --context alice/alice.toml get bank/limit
eventually sh -c 'kvctl audit report --identity alice | grep -q denied'

## result
grep -q 'client/alice.*Secrets/Reveal.*ticket 4711' audit.csv
