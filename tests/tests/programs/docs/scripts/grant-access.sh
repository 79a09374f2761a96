# The steps that comments in docs/guides/grant-access.md name as @NAME. Each section runs by itself.

## result
fails kvctl --context alice/alice.toml get shop/mode

## result-2
fails kvctl --context /etc/holdfast/web-1/web-1.toml get shop/mode
