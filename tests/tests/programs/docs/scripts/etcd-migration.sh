# The steps that comments in docs/guides/etcd-migration.md name as @NAME. Each section runs by itself.

## prepare
echo 127.0.0.1 localhost >>/etc/hosts
systemctl start etcd
eventually etcdctl put /app/greeting hello
etcdctl put /app/mode open

## switch-clients
kvctl -o raw get /app/mode | grep -q open
