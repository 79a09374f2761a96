# shellcheck shell=bash
settings() { echo /etc/kea/kea-dhcp4.conf; }
prepare() {
    local network=${ADDRESS%.*}
    cat >"$(settings)" <<END
{ "Dhcp4": {
    "interfaces-config": { "interfaces": ["*"], "dhcp-socket-type": "udp" },
    "lease-database": { "type": "memfile", "persist": false },
    "subnet4": [{ "id": 1, "subnet": "$network.0/24", "pools": [{ "pool":
        "$network.101/32"
    }] }]
} }
END
}
change() { sed -i 's|101/32|102/32|' "$(settings)"; }
answers() {
    local leases
    leases=$(perfdhcp -4 -r 10 -n 1 -W 500000 -x l -l "$(hostname -I | cut -d ' ' -f 1)" "$ADDRESS" || :)
    grep -F "${ADDRESS%.*}.$1," <<<"$leases"
}
