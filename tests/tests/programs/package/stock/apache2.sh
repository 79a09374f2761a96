# shellcheck shell=bash
settings() { echo /etc/php/8.2/fpm/conf.d/99-site.ini; }
prepare_machine() { echo '<?= ini_get("max_input_time");' >/var/www/html/value.php; }
prepare() {
    a2enmod proxy_fcgi ssl
    a2enconf php8.2-fpm
    echo 'max_input_time = 101' >"$(settings)"
}
answers() { curl -sm 3 "http://$ADDRESS/value.php" | grep -x "$1"; }
spoil() { echo nonsense >>/etc/apache2/apache2.conf; }
use_certificate() {
    cat >/etc/apache2/sites-enabled/tls.conf <<END
<VirtualHost *:443>
    SSLEngine on
    SSLCertificateFile $CERTIFICATE/fullchain.pem
    SSLCertificateKeyFile $CERTIFICATE/key.pem
</VirtualHost>
END
}
has_certificate() { presents 443; }
