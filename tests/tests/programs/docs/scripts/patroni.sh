# The steps that comments in docs/guides/patroni.md name as @NAME. Each section runs by itself.

## enable-etcd-api
sed -i '1i etcd = "0.0.0.0:7301"' /var/lib/holdfast/node.toml
systemctl restart holdfast

## create-role-identities
cd /etc/patroni/holdfast || exit
curl -fsS --cacert ca.crt --cert pg1.crt --key pg1.key https://n1:7301/v3/kv/put \
  -d "{\"key\": \"$(printf /service/main/leader | base64)\", \"value\": \"cGcx\"}"
kvctl -o raw get /service/main/leader | grep -q pg1
