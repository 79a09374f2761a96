# shellcheck shell=bash
settings() { echo /etc/squid/conf.d/site.conf; }
prepare() { echo 'visible_hostname value101' >"$(settings)"; }
# Its refusal has the name.
answers() { curl -sim 3 --proxy "$ADDRESS:3128" http://127.0.0.1:1/ | grep "value$1"; }
spoil() { echo 'http_access allow nonsense' >>"$(settings)"; }
use_certificate() { echo "https_port 3129 tls-cert=$CERTIFICATE/combined.pem" >>"$(settings)"; }
has_certificate() { presents 3129; }
