# The steps that comments in docs/guides/install.md name as @NAME. Each section runs by itself.

## create-cluster
grep -o 'hf1-[A-Za-z0-9_-]*' .last | head -1

## create-cluster-2
grep -o 'hf1-[A-Za-z0-9_-]*' .last | tail -1

## check-cluster
eventually sh -c 'kvctl status | grep -x "no problems"'

## result
kvctl put shop/mode live; test -s /media/usb/holdfast-recovery-kit/shares.txt

## result-2
test "$(kvctl -o raw get shop/mode)" = live
