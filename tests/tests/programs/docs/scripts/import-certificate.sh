# The steps that comments in docs/guides/import-certificate.md name as @NAME. Each section runs by itself.

## import-answer
openssl req -x509 -newkey rsa:2048 -nodes -keyout corp.key -out chain.crt -subj /CN=Corp -days 999
openssl x509 -req -in web.csr -CA chain.crt -CAkey corp.key -copy_extensions copy -days 365 -out web.crt
openssl req -newkey rsa:2048 -nodes -keyout mail.key -subj /CN=mail -addext subjectAltName=DNS:mail.corp.example -out mail.csr
openssl x509 -req -in mail.csr -CA chain.crt -CAkey corp.key -copy_extensions copy -days 365 -out mail.crt
echo example > password.txt
openssl pkcs12 -export -in mail.crt -inkey mail.key -certfile chain.crt -passout file:password.txt -out mail.pfx

## result
kvctl certificate export web | openssl verify -CAfile chain.crt
kvctl certificate export mail | openssl verify -CAfile chain.crt
openssl req -in web.csr -noout -verify
