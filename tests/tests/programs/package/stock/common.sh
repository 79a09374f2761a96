# shellcheck shell=bash
# What each service's file may replace. APP and ADDRESS come from the manual's command.
# The settings begin with the value 101, which a client can see.

CERTIFICATE=/var/lib/kvagent/apps/$APP/certificate/current

# On each machine, before the settings are written on the first.
prepare_machine() { :; }

change() { sed -i s/101/102/ "$(settings)"; }
spoil() { echo 'nonsense {' >>"$(settings)"; }

fingerprint() { openssl x509 -noout -fingerprint -sha256 "$@" | cut -d = -f 2; }
installed() { fingerprint -in "$CERTIFICATE/fullchain.pem"; }

# Usage: presents PORT [OPTION OF s_client...]
presents() {
    local served
    served=$(timeout 5 openssl s_client -connect "$ADDRESS:$1" "${@:2}" </dev/null || :)
    test "$(fingerprint <<<"$served")" = "$(installed)"
}
