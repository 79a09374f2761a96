# The steps that comments in docs/guides/escrow.md name as @NAME. Each section runs by itself.

## prepare
mkdir /dev/vg0
mkdir -p /etc/cryptsetup-keys.d /run/cryptsetup
truncate -s 3M /dev/vg0/data
openssl rand -out /etc/cryptsetup-keys.d/data.key 32
cryptsetup luksFormat -q --pbkdf pbkdf2 --pbkdf-force-iterations 1000 --luks2-keyslots-size 1M --offset 4096 \
    /dev/vg0/data /etc/cryptsetup-keys.d/data.key

## set-up-each
eventually sh -c 'kvctl escrow find n2 | grep -q active'

## look-up-key
grep -oE '([0-9]{6}.){7}[0-9]{6}' .last | tr -d '\n' > revealed

## result
cryptsetup open --test-passphrase --key-file revealed /dev/vg0/data
