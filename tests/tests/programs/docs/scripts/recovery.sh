# The steps that comments in docs/guides/recovery.md name as @NAME. Each section runs by itself.

## prepare
kvctl put shop/mode live

## result
systemctl stop holdfast
kvd recover --dir /var/lib/holdfast --yes
systemctl start holdfast
eventually kvctl put shop/after yes
test "$(kvctl -o raw get shop/mode)" = live
