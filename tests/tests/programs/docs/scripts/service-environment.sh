# The steps that comments in docs/guides/service-environment.md name as @NAME. Each section runs by itself.

## run-under-systemd
eventually grep db1 /var/lib/billing/host

## change-value
eventually grep db2 /var/lib/billing/host

## change-value-2
systemctl is-active billing
tr '\0' '\n' </proc/$(pgrep -u billing -x sleep)/environ | grep -q ^db__password=
