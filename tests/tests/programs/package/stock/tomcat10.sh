# shellcheck shell=bash
settings() { echo /etc/tomcat10/server.xml; }
prepare() { sed -i '0,/<Connector port="8080"/s//& server="value101"/' "$(settings)"; }
answers() { curl -sIm 3 "http://$ADDRESS:8080/" | grep "value$1"; }
spoil() { sed -i 's/<Server /&</' "$(settings)"; }
use_certificate() {
    local files="certificateFile=\"$CERTIFICATE/fullchain.pem\" certificateKeyFile=\"$CERTIFICATE/key.pem\""
    local connector="<Connector port=\"8443\" SSLEnabled=\"true\"><SSLHostConfig><Certificate $files/></SSLHostConfig></Connector>"
    sed -i "s|<Service name=\"Catalina\">|&$connector|" "$(settings)"
}
has_certificate() { presents 8443; }
