# The steps that comments in docs/guides/containers.md name as @NAME. They use the functions of package/container.sh.

## restored
[ "$(docker compose exec --user root n3 kvctl secret get shop/password --reason test)" = hunter2 ]
printf restored | docker compose exec -T n1 kvctl secret put shop/password -
eventually has_password restored
docker compose up --detach --wait
has_password restored

## add
sed -i -e 's/n3:7101/&,n4:7101/' -e 's/^  n3: {}/&\n  n4: {}/' \
    -e 's|^services:|&\n  n4: { <<: *node, hostname: n4, volumes: ["n4:/var/lib/holdfast"] }|' compose.yaml
