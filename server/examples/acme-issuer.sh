#!/bin/sh
# Obtains certificates from an ACME server with lego 4 or 5 (https://go-acme.github.io/lego/). In certificate-issuers.toml:
#
#   [acme]
#   exec = ["/usr/share/holdfast/acme-issuer.sh", "/var/lib/holdfast-acme",
#           "--server", "https://ca.example/acme/directory", "--email", "admin@example", "--dns", "PROVIDER"]
#   timeout_seconds = 900
#
# The first argument is a folder for accounts, the others are those of lego, except `--path` and `--csr`.
# `--dns` proves the names on any node, and docs/guides/acme.md shows how to pass its credentials. `--http` needs their address and
# port 80 on the leader. For a private CA, put "env", "LEGO_CA_CERTIFICATES=/etc/ssl/ca.pem" before the command. The packaged unit
# needs examples/acme.conf.
#
# All certificates share one account for each server and e-mail address, below FOLDER/accounts. To let other nodes use the same
# account, copy that folder to them.
set -eu
mkdir -p "$1"
folder=$(realpath "$1")
shift

server=${LEGO_SERVER:-https://acme-v02.api.letsencrypt.org/directory}
email=${LEGO_EMAIL:-noemail@example.com}
previous=
for argument; do
    case $previous in
    --server | -s) server=$argument ;;
    --email | -m) email=$argument ;;
    esac
    case $argument in
    --server=* | -s=*) server=${argument#*=} ;;
    --email=* | -m=*) email=${argument#*=} ;;
    esac
    case ${argument%%=*} in
    --path | -path | --csr | -csr | -c)
        echo "$0 sets ${argument%%=*} itself; remove that option from certificate-issuers.toml" >&2
        exit 2
        ;;
    esac
    previous=$argument
done

# lego tells servers apart only by their host, but step-ca has separate accounts for each directory.
address=${server#*://}
accounts=$folder/accounts/$(printf %s "$address" | tr -c 'A-Za-z0-9.-' _)
# Where lego keeps the account within a folder of accounts.
place=$(printf %s "${address%%/*}" | tr : _)/$email
account=$accounts/$place

# Whether the folder $1 has a completely written account that the server has confirmed.
is_registered() {
    grep -qs '"status": *"valid"' "$1/account.json" && grep -q '^}' "$1/account.json"
}

# Prints an account of this server from the folder of a single certificate, FOLDER/NAME/accounts.
find_account() {
    own=$folder/$HOLDFAST_CERTIFICATE/accounts/$place
    for found in "$own" "$folder"/*/accounts/"$place"; do
        is_registered "$found" || continue
        if [ "$found" = "$own" ] || grep -qF "\"${server%/*}/" "$found/account.json"; then
            printf %s "$found"
            return
        fi
    done
}

# Adopts an existing account, or else removes what lego cannot continue with after a failed registration.
prepare_account() {
    existing=$(find_account)
    if [ -n "$existing" ]; then
        rm -rf "$account" "$account.new"
        mkdir -p "${account%/*}"
        cp -R "$existing" "$account.new"
        mv "$account.new" "$account"
        # The original would be adopted again after the server has forgotten it. Behind a link, others may still use it.
        if [ "$(realpath "$existing")" = "$existing" ]; then
            rm -rf "$existing"
        fi
    elif [ -d "$account" ]; then
        rm -f "$account/account.json"
        # A complete key stays, because the server may have registered it.
        find "$account" -name '*.key' ! -exec grep -q -e '-----END .*-----' {} ';' -delete
    fi
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
cat >"$work/request.pem"
mkdir -p "$accounts"
ln -s "$accounts" "$work/accounts"

# Issuers run side by side. lego 4 registers only as a part of an order, so that order keeps the lock until it ends.
exec 9>"$accounts.lock"
flock 9
is_registered "$account" || prepare_account
if is_registered "$account"; then
    flock -u 9
fi

set -- --path "$work" --accept-tos --csr "$work/request.pem" "$@"
status=0
# From version 5 on, the options follow the command.
if lego run --help | grep -q -e --accept-tos; then
    lego run "$@" >&2 9>&- || status=$?
else
    lego "$@" run >&2 9>&- || status=$?
fi

# lego can fail after it has obtained the certificate, as it does with --pem or --pfx.
set -- "$work"/certificates/*.crt
[ -e "$1" ] || exit "$status"
cat "$@"
