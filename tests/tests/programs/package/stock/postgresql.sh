# shellcheck shell=bash
settings() { echo /etc/postgresql/15/main/conf.d/site.conf; }
prepare_machine() { systemctl enable postgresql; }
prepare() {
    printf '%s\n' "listen_addresses = '*'" 'work_mem = 101kB' >"$(settings)"
    echo 'host all all samenet trust' >>/etc/postgresql/15/main/pg_hba.conf
}
answers() { PGCONNECT_TIMEOUT=3 psql -Ath "$ADDRESS" -U postgres -c 'show work_mem' | grep -x "$1kB"; }
use_certificate() {
    printf '%s\n' "ssl_cert_file = '$CERTIFICATE/fullchain.pem'" "ssl_key_file = '$CERTIFICATE/key.pem'" >>"$(settings)"
}
has_certificate() { presents 5432 -starttls postgres; }
