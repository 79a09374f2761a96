# The steps that comments in docs/guides/app-files.md name as @NAME. Each section runs by itself.

## publish-change
eventually curl -sf http://127.0.0.1:8080/

## undo-change
eventually fails test -e /etc/nginx/conf.d/hello.conf

## try-broken-change
eventually fails test -e /etc/nginx/conf.d/broken.conf
fails grep experiment /etc/nginx/nginx.conf
curl -sf http://192.0.2.1/
curl -sf http://192.0.2.2/
