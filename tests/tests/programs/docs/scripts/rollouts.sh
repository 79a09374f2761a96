# The steps that comments in docs/guides/rollouts.md name as @NAME. Each section runs by itself.

## prepare
kvctl put shop/timeout 30 --type integer
kvctl role set shop --allow read:shop/
kvctl identity issue shop --role shop --out /srv/shop
for name in web1 web2 web3; do
cat > /srv/$name.toml <<END
context = "/srv/shop/shop.toml"
state = "/srv/$name-state"
node = "$name"
[[set]]
name = "shop"
folder = "/srv/$name"
prefixes = ["shop/"]
[[set.file]]
path = "shop.json"
format = "json"
[set.check]
exec = ["jq", "-e", ".timeout > 0", "{folder}/shop.json"]
END
systemd-run -u $name kvagent run --config /srv/$name.toml
done
three() { test "$(kvctl fleet shop/ | grep -c '^applied')" = 3; }
eventually three

## result
for name in web1 web2 web3; do eventually jq -e '.timeout == 60' /srv/$name/current/shop.json; done
