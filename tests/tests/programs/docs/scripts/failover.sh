# The steps that comments in docs/guides/failover.md name as @NAME. Each section runs by itself.

## add-service
eventually sh -c 'test $(kvctl service status web | grep -c "^n[23] *ready") = 2'

## pause-failover
before=$(systemctl show -p MainPID nginx)
kvctl app push web --restart
test "$(systemctl show -p MainPID nginx)" != "$before"

## keep-service-running
eventually kvctl service status web
