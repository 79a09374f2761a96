# The steps that comments in docs/guides/containers.md name as @NAME. They use the functions of package/container.sh.

## restored
[ "$(docker compose exec --user root n3 kvctl secret get shop/password --reason test)" = hunter2 ]
printf restored | docker compose exec -T -u root n1 kvctl secret put shop/password -
eventually has_password restored
docker compose up --detach --wait
has_password restored

## add
sed -i -e 's/n3:7101/&,n4:7101/' -e 's/^  n3: {}/&\n  n4: {}/' \
    -e 's|^services:|&\n  n4: { <<: *node, hostname: n4, volumes: ["n4:/var/lib/holdfast"] }|' compose.yaml

## losses
has_members 3
# The sidecar loses its volumes. The secret stays, and its changes arrive again.
docker compose down
docker volume rm holdfast_shop-agent holdfast_shop-files
docker compose up --detach --wait
has_password restored
printf again | docker compose exec -T -u root n1 kvctl secret put shop/password -
eventually has_password again
# The nodes lose theirs, and found a new cluster. The service keeps its files until the sidecar gets a new identity.
docker compose down
docker volume rm holdfast_n1 holdfast_n2 holdfast_n3
docker compose up --detach
eventually sidecar_reports 'another cluster'
has_password again
docker compose down
docker volume rm holdfast_shop-agent
docker compose up --detach --wait
printf anew | docker compose exec -T -u root n1 kvctl secret put shop/password -
eventually has_password anew
