#!/bin/sh
# Obtains certificates from an ACME server with lego 4 or 5 (https://go-acme.github.io/lego/). In certificate-issuers.toml:
#
#   [acme]
#   exec = ["/usr/share/holdfast/acme-issuer.sh", "/var/lib/holdfast-acme",
#           "--server", "https://ca.example/acme/directory", "--email", "admin@example", "--dns", "PROVIDER"]
#
# The first argument is a folder for accounts, the others are those of lego. `--dns` proves the names on any node, and
# docs/guides/acme.md shows how to pass its credentials. `--http` needs their address and port 80 on the leader. For a private CA, put
# "env", "LEGO_CA_CERTIFICATES=/etc/ssl/ca.pem" before the command. The packaged unit needs examples/acme.conf.
set -eu
folder=$1/$HOLDFAST_CERTIFICATE
shift
rm -rf "$folder/certificates"
mkdir -p "$folder"
cat >"$folder/request.pem"
set -- --path "$folder" --accept-tos --csr "$folder/request.pem" "$@"
# From version 5 on, the options follow the command.
if lego run --help | grep -q -e --accept-tos; then
    lego run "$@" >&2
else
    lego "$@" run >&2
fi
cat "$folder"/certificates/*.crt
