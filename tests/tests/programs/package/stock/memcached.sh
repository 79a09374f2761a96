# shellcheck shell=bash
settings() { echo /etc/memcached.conf; }
prepare() { sed -i 's/^-l 127.*/-l 0.0.0.0\n-c 101/' "$(settings)"; }
answers() { printf 'stats settings\r\nquit\r\n' | nc -w 2 "$ADDRESS" 11211 | grep "maxconns $1"; }
spoil() { echo --nonsense >>"$(settings)"; }
use_certificate() {
    sed -i 's/^-l 0.0.0.0/-l notls:0.0.0.0:11211\n-l 0.0.0.0:11212/' "$(settings)"
    printf '%s\n' -Z "-o ssl_chain_cert=$CERTIFICATE/fullchain.pem,ssl_key=$CERTIFICATE/key.pem" >>"$(settings)"
}
has_certificate() { presents 11212; }
