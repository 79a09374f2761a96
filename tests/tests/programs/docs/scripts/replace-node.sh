# The steps that comments in docs/guides/replace-node.md name as @NAME. Each section runs by itself.

## add-node
grep -o 'hf1-[A-Za-z0-9_-]*' .last | head -1

## replace-node-has
grep -o 'hf1-[A-Za-z0-9_-]*' .last | head -1

## result
kvctl put shop/mode live; test "$(kvctl member list | grep -c voter)" = 4

## result-2
eventually kvctl get shop/mode
