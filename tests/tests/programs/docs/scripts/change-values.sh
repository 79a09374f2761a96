# The steps that comments in docs/guides/change-values.md name as @NAME. Each section runs by itself.

## undo-change
kvctl -o json history shop/timeout | jq '.versions[-1].revision'

## result
test "$(kvctl -o raw get shop/timeout)" = 30
test "$(kvctl -o raw get shop/currency)" = EUR
