# shellcheck shell=bash
settings() { echo /etc/redis/redis.conf; }
prepare() { printf '%s\n' 'bind 0.0.0.0' 'protected-mode no' 'maxclients 101' >>"$(settings)"; }
answers() { timeout 3 redis-cli -h "$ADDRESS" config get maxclients | grep -x "$1"; }
use_certificate() {
    printf '%s\n' 'tls-port 6380' 'tls-auth-clients no' "tls-cert-file $CERTIFICATE/fullchain.pem" \
        "tls-key-file $CERTIFICATE/key.pem" >>"$(settings)"
}
has_certificate() { presents 6380; }
