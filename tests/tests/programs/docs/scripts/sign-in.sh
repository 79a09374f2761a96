# The steps that comments in docs/guides/sign-in.md name as @NAME. Each section runs by itself.

## start-console
echo secret > /etc/holdfast/console/client-secret

## start-console-2
kvctl certificate export service-ca > service-ca.pem
visit() { curl -sS --cacert service-ca.pem --resolve console.example:7443:127.0.0.1 "https://console.example:7443/$1"; }
visit '' | grep 'Sign in with your company account'
visit sign-in | grep 'provider does not respond'
if journalctl -u holdfast-console | grep -E 'token could not|HTTPS certificate'; then false; fi
test -n "$(find /var/lib/holdfast-console -path '*console-console*' -type f)"
systemctl restart holdfast-console
