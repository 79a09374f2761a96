# shellcheck shell=bash
settings() { echo /etc/openvpn/server/site.conf; }
prepare_machine() { printf 'user\npassword\n' >/root/login; }
prepare() {
    (cd /etc/openvpn/server && openssl req -x509 -newkey ed25519 -nodes -subj /CN=first -keyout first.key -out first.pem)
    printf '%s\n' 'dev tun' 'server 10.101.0.0 255.255.255.0' multihome 'dh none' 'ca first.pem' 'cert first.pem' 'key first.key' \
        'verify-client-cert none' 'script-security 2' 'auth-user-pass-verify /bin/true via-env' >"$(settings)"
}
# Usage: connect FINGERPRINT...
connect() {
    local options=()
    for one; do options+=(--peer-fingerprint "$one"); done
    timeout 3 openvpn --client --dev null --remote "$ADDRESS" --nobind --auth-user-pass /root/login --ifconfig-noexec --route-noexec \
        --verb 3 "${options[@]}" || :
}
answers() { connect "$(fingerprint -in /etc/openvpn/server/first.pem)" "$(installed)" | grep "PUSH_REPLY.* 10.$1.0."; }
use_certificate() { sed -i "s|^cert .*|cert $CERTIFICATE/fullchain.pem|; s|^key .*|key $CERTIFICATE/key.pem|" "$(settings)"; }
has_certificate() { connect "$(installed)" | grep PUSH_REPLY; }
