# The steps that comments in docs/guides/console.md name as @NAME. Each section runs by itself.

## result
timeout 60 kvctl console --port 7180 --no-browser > console.log 2>&1 &
console=$!
eventually grep -q 'the token works once' console.log
curl -sSL http://127.0.0.1:7180/ | grep -qi token
kill $console
