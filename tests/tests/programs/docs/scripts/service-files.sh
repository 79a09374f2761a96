# The steps that comments in docs/guides/service-files.md name as @NAME. Each section runs by itself.

## start-agent
eventually curl -sf http://127.0.0.1:8080/

## change-value
eventually sh -c 'curl -s http://127.0.0.1:8080/ | grep welcome'

## change-value-2
test "$(stat -c %a /var/lib/kvagent/sets/site/current/site.conf)" = 600
