# The steps that comments in docs/guides/app-upgrade.md name as @NAME. Each section runs by itself.

## prepare
cat >package <<'END'
mkdir -p shop/DEBIAN shop/usr/bin
printf 'Package: shop\nVersion: 2\nArchitecture: all\nMaintainer: none\nDescription: shop\n' >shop/DEBIAN/control
sed s/color/colour/ /usr/bin/shop-check >shop/usr/bin/shop-check
chmod +x shop/usr/bin/shop-check
dpkg-deb -b shop shop_2.deb
END
sh set-up; sh package; systemctl start shop; eventually curl -sf http://127.0.0.1:8080/

## upgrade-one-spare
eventually sh -c 'kvctl service status shop | grep "^n2.*unpublished edits"'

## look-settings-were
echo 'size 10' >>/etc/shop/shop.conf

## look-settings-were-2
eventually grep size /etc/shop/shop.conf

## upgrade-other-nodes
eventually sh -c 'test $(kvctl service status shop | grep -c "^n[13] *ready") = 2'

## upgrade-other-nodes-2
kvctl service move shop --to n3
curl -sf http://192.0.2.50:8080/shop.conf | grep 'size 10'
