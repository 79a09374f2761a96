# shellcheck shell=bash
settings() { echo /etc/unbound/unbound.conf.d/site.conf; }
prepare() {
    rm /etc/unbound/unbound.conf.d/root-auto-trust-anchor-file.conf
    printf '%s\n' server: 'interface: 0.0.0.0' 'interface-automatic: yes' 'access-control: 0.0.0.0/0 allow' \
        'local-zone: "." static' 'local-data: "a.example. TXT 101"' >"$(settings)"
}
answers() { dig +short +time=1 +tries=1 "@$ADDRESS" a.example TXT | grep -x "\"$1\""; }
use_certificate() {
    printf '%s\n' 'interface-automatic-ports: "53 853"' "tls-service-pem: $CERTIFICATE/fullchain.pem" \
        "tls-service-key: $CERTIFICATE/key.pem" >>"$(settings)"
}
has_certificate() { presents 853; }
