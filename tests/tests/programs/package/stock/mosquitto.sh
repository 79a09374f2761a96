# shellcheck shell=bash
settings() { echo /etc/mosquitto/acl; }
prepare() {
    printf '%s\n' 'listener 1883' 'allow_anonymous true' 'acl_file /etc/mosquitto/acl' >/etc/mosquitto/conf.d/site.conf
    echo 'topic readwrite 101' >"$(settings)"
}
answers() { mosquitto_rr -h "$ADDRESS" -t "$1" -e "$1" -m hello -W 2 | grep hello; }
spoil() { echo 'max_conections 500' >>/etc/mosquitto/conf.d/site.conf; }
use_certificate() {
    printf '%s\n' 'listener 8883' "certfile $CERTIFICATE/fullchain.pem" "keyfile $CERTIFICATE/key.pem" >>/etc/mosquitto/conf.d/site.conf
}
has_certificate() { presents 8883; }
