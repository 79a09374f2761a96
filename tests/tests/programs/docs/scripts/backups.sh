# The steps that comments in docs/guides/backups.md name as @NAME. Each section runs by itself.

## prepare
mkdir -p /mnt/backups; kvctl put shop/mode live

## result
systemctl stop holdfast
printf '\n[backup]\nevery_seconds = 2\n' >> /var/lib/holdfast/node.toml
systemctl start holdfast
eventually sh -c 'ls /mnt/backups/*.backup'
