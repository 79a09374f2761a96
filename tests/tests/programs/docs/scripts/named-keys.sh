# The steps that comments in docs/guides/named-keys.md name as @NAME. Each section runs by itself.

## retire-old-version
kvctl transit decrypt billing-data <new.txt | grep -q account
fails kvctl transit decrypt billing-data <old.txt
