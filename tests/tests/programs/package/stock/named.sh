# shellcheck shell=bash
settings() { echo /etc/bind/db.test; }
prepare_machine() { rndc-confgen -a -u bind; }
prepare() {
    printf '%s\n' '@ 60 SOA a. b. 1 60 60 60 60' '@ 60 NS a.' '@ 60 TXT 101' >"$(settings)"
    echo 'zone "test" { type primary; file "/etc/bind/db.test"; };' >/etc/bind/named.conf.local
    echo 'options { directory "/var/cache/bind"; recursion no; notify no; dnssec-validation no; };' >/etc/bind/named.conf.options
}
answers() { dig +short +time=1 +tries=1 "@$ADDRESS" test TXT | grep -x "\"$1\""; }
use_certificate() {
    echo "tls site { cert-file \"$CERTIFICATE/fullchain.pem\"; key-file \"$CERTIFICATE/key.pem\"; };" >>/etc/bind/named.conf.local
    sed -i 's/recursion no;/& listen-on { any; }; listen-on port 853 tls site { any; };/' /etc/bind/named.conf.options
}
has_certificate() { presents 853; }
