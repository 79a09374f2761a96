# shellcheck shell=bash
settings() { echo /etc/pgbouncer/pgbouncer.ini; }
prepare_machine() { systemctl enable --now pgbouncer.socket; }
prepare() {
    printf '%s\n' '[pgbouncer]' 'auth_type = any' 'admin_users = admin' 'max_client_conn = 101' >"$(settings)"
}
answers() {
    PGCONNECT_TIMEOUT=3 psql -Ath "$ADDRESS" -p 6432 -U admin pgbouncer -c 'show config' | grep "^max_client_conn|$1|"
}
use_certificate() {
    printf '%s\n' 'client_tls_sslmode = allow' "client_tls_cert_file = $CERTIFICATE/fullchain.pem" \
        "client_tls_key_file = $CERTIFICATE/key.pem" >>"$(settings)"
}
has_certificate() { presents 6432 -starttls postgres; }
