# The steps that comments in docs/guides/second-site.md name as @NAME. Each section runs by itself.

## add-standby
grep -o 'hf1-[A-Za-z0-9_-]*' .last | head -1

## result
kvctl put shop/mode live
kvctl member promote n2
kvctl member demote n1

## result-2
eventually kvctl get shop/mode
kvctl member list | grep -E 'n1 +standby'
kvctl member promote n1
kvctl member demote n2

## result-3
eventually kvctl put shop/mode back
