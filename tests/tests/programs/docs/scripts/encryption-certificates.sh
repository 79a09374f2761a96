# The steps that comments in docs/guides/encryption-certificates.md name as @NAME. Each section runs by itself.

## renew-certificate
cp /var/lib/kvagent/certificates/orders/current/key.pem first; ls /var/lib/kvagent/certificates/orders/current/keys | cut -c-8

## renew-certificate-2
eventually fails cmp first /var/lib/kvagent/certificates/orders/current/key.pem

## until-reported
eventually sh -c 'kvctl certificate status orders | grep -w newest'

## retire-old-key
eventually fails test -e /var/lib/kvagent/certificates/orders/current/keys/87db3aee*
