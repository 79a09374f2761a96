# shellcheck shell=bash
settings() { echo /etc/haproxy/haproxy.cfg; }
prepare() { printf '%s\n' 'frontend site' '  bind :80' '  http-request return content-type text/plain string 101' >>"$(settings)"; }
answers() { curl -sm 3 "http://$ADDRESS/" | grep -x "$1"; }
use_certificate() { echo "  bind :443 ssl crt $CERTIFICATE/combined.pem" >>"$(settings)"; }
has_certificate() { presents 443; }
