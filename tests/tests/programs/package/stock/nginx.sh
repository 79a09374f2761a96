# shellcheck shell=bash
settings() { echo /etc/nginx/conf.d/site.conf; }
prepare() { echo 'server { listen 81; return 200 101; }' >"$(settings)"; }
answers() { curl -sm 3 "http://$ADDRESS:81/" | grep -x "$1"; }
use_certificate() {
    echo "server { listen 443 ssl; ssl_certificate $CERTIFICATE/fullchain.pem; ssl_certificate_key $CERTIFICATE/key.pem; }" >>"$(settings)"
}
has_certificate() { presents 443; }
