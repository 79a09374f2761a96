# The steps that comments in docs/tutorial.md name as @NAME. Each section runs by itself.

## run-service-sdk
eventually grep welcome service.log

## run-service-sdk-2
eventually grep rejected service.log

## encrypt-data-renew
eventually sh -c 'ls orders/current/keys | wc -l | grep 2'

## kill-leader
eventually grep still service.log; eventually grep still shop/current/shop.toml

## start-without-servers
eventually grep Disk service.log; eventually ls {shop,orders}/current
