# The steps that comments in docs/guides/acme.md name as @NAME. Each section runs by itself.

## store-dns-credential
printf example > tsig.secret

## result
openssl req -x509 -newkey rsa:2048 -nodes -keyout /etc/test-ca.key -out /etc/test-ca.crt -subj /CN=Test -days 999
chown holdfast /etc/test-ca.key /etc/test-ca.crt
cat > /usr/local/bin/lego <<'END'
#!/bin/sh -e
# Stands in for lego 4 and its ACME server. Signs only if the credential has arrived.
[ "$1" != run ] || exit 0
[ "$(cat "$RFC2136_TSIG_SECRET_FILE")" = example ]
mkdir "$2/certificates"
openssl x509 -req -in "$5" -CA /etc/test-ca.crt -CAkey /etc/test-ca.key -copy_extensions copy -out "$2/certificates/a.crt"
END
chmod 755 /usr/local/bin/lego
eventually kvctl certificate request shop --dns shop.corp.example --issuer acme
eventually sh -c 'kvctl certificate export shop | openssl verify -CAfile /etc/test-ca.crt'
