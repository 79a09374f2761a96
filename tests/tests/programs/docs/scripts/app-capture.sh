# The steps that comments in docs/guides/app-capture.md name as @NAME. Each section runs by itself.

## save-setting
eventually sh -c 'redis-cli config get maxclients | grep -x 500'

## resolve-conflict
eventually kvctl app diff cache

## resolve-conflict-2
eventually grep -x 'maxclients 600' /etc/redis/redis.conf
eventually sh -c 'kvctl app status cache | grep "problem on n2.*a conflict"'

## resolve-conflict-3
grep -o '^[^ ]*-conflict' .last

## resolve-conflict-4
eventually sh -c 'redis-cli config get maxclients | grep -x 700'

## resolve-conflict-5
eventually sh -c 'redis-cli config get maxclients | grep -x 700'
eventually kvctl app status cache
