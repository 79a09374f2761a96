# The steps that comments in docs/guides/lost-keys.md name as @NAME. Each section runs by itself.

## prepare
kvctl transit create billing-data
kvctl role set billing-node --allow read,reveal:holdfast/transit/billing-data/
kvctl identity issue billing-n1 --role billing-node --out /etc/holdfast/billing-n1
printf '%s\n' 'context = "/etc/holdfast/billing-n1/billing-n1.toml"' '[vault]' '[[vault.allow]]' \
  'token_file = "/run/kvagent/billing.token"' 'transit = ["billing-data"]' >/etc/holdfast/kvagent.toml
systemctl start kvagent
kvctl backup create --out /srv/old.backup
kvctl transit rotate billing-data
echo hello | kvctl transit encrypt billing-data >data.txt
eventually sh -c 'curl -s -H "X-Vault-Token: $(cat /run/kvagent/billing.token)" -d "{\"plaintext\": \"aGk=\"}" \
  http://127.0.0.1:8200/v1/transit/encrypt/billing-data | grep -q vault:v2'
systemctl stop holdfast
find /var/lib/holdfast -mindepth 1 -delete
kvd restore --keep-identity --from /srv/old.backup --shares-file /srv/kit/shares.txt --authority /srv/kit/ca.crt \
  --dir /var/lib/holdfast --listen 0.0.0.0:7101 --advertise n1:7101
systemctl start holdfast
eventually sh -c 'kvctl status | grep -q key-lost'

## return-versions
eventually sh -c '! kvctl status | grep -q key-lost'
mv /var/lib/holdfast/context /srv/kit/restored-context
kvctl transit decrypt billing-data <data.txt | grep -qx hello
