# The steps that comments in docs/guides/issue-certificate.md name as @NAME. Each section runs by itself.

## try-renewal
eventually fails cmp -s /root/first.pem /var/lib/kvagent/apps/shop/certificate/current/certificate.pem
eventually sh -c 'kvctl certificate status shop | grep -q newest'

## result
eventually sh -c 'openssl s_client -connect 127.0.0.1:443 </dev/null 2>/dev/null | openssl x509 |
cmp - /var/lib/kvagent/apps/shop/certificate/current/certificate.pem'
