# The steps that comments in docs/guides/app-adjust.md name as @NAME. Each section runs by itself.

## prepare
systemctl start nginx
mkdir /etc/ssl/web
echo 'server { listen 443 ssl; ssl_certificate /etc/ssl/web/site.crt; ssl_certificate_key /etc/ssl/web/site.key; }' >/root/tls.conf

## keep-paths-certificate
cp /root/tls.conf /etc/nginx/conf.d/
kvctl app push web
eventually sh -c 'curl -skv https://192.0.2.2/ 2>&1 | grep subject:.*web.example'
