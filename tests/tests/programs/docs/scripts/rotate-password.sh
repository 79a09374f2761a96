# The steps that comments in docs/guides/rotate-password.md name as @NAME. Each section runs by itself.

## database
systemctl start postgresql
eventually runuser -u postgres -- pg_isready
cd / || exit
runuser -u postgres -- psql -c "CREATE ROLE shop LOGIN PASSWORD 'correct horse'" -c 'CREATE DATABASE shop OWNER shop'
PGPASSWORD='correct horse' psql -h localhost -U shop -c 'CREATE TABLE orders (id int)'

## service
kvctl role set shop --allow read,reveal:shop/
kvctl identity issue shop --role shop --out /etc/holdfast/shop
cat >/etc/holdfast/kvagent.toml <<'END'
context = "/etc/holdfast/shop/shop.toml"
[[set]]
name = "shop"
folder = "/var/lib/kvagent/sets/shop"
prefixes = ["shop/"]
secrets = true
file = [{ path = "url", template = "url.j2" }]
END
systemctl start kvagent
eventually grep -q shop: /var/lib/kvagent/sets/shop/current/url
psql "$(cat /var/lib/kvagent/sets/shop/current/url)" -c 'TABLE orders'
eventually sh -c 'kvctl fleet shop/db/password | grep -q applied'

## rotated
grep -q shop_a: /var/lib/kvagent/sets/shop/current/url
psql "$(cat /var/lib/kvagent/sets/shop/current/url)" -c 'DROP TABLE orders'
fails env PGPASSWORD='correct horse' psql -h localhost -U shop -c ''

## timer
systemctl is-active shop-rotation.timer
systemctl start shop-rotation.service
[ "$(kvctl -o raw get shop/db/user)" = shop_a ]
