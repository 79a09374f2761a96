"""Web and mail servers that print what they receive, one line each.

Usage: servers.py FOLDER HTTPS_PORT STARTTLS_PORT SMTPS_PORT PLAIN_SMTP_PORT. FOLDER has server.crt and server.key.
"""

import email
import email.policy
import ssl
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword, Session


class Web(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        print("POST", self.path, self.headers["Authorization"], body, flush=True)
        self.send_response(302 if self.path.startswith("/moved") else 204)
        self.send_header("Location", "/login")
        self.send_header("Content-Length", "0")
        self.end_headers()


class Mail:
    async def handle_DATA(self, _server: SMTP, session: Session, envelope: Envelope) -> str:
        message = email.message_from_bytes(envelope.original_content or b"", policy=email.policy.default)
        login = "login" if session.authenticated else "anonymous"
        print("MAIL", *envelope.rcpt_tos, login, message["Subject"], repr(message.get_payload()), flush=True)
        return "250 OK"


def authenticate(_server: SMTP, _session: Session, _envelope: Envelope, _mechanism: str, data: LoginPassword) -> AuthResult:
    return AuthResult(success=(data.login, data.password) == (b"ann", b"hunter2"), handled=False)


def main() -> None:
    folder = sys.argv[1]
    https, starttls, smtps, plain = map(int, sys.argv[2:])
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{folder}/server.crt", f"{folder}/server.key")
    for port, options in [
        (starttls, {"tls_context": tls, "authenticator": authenticate}),
        (smtps, {"ssl_context": tls}),
        (plain, {}),
    ]:
        Controller(Mail(), "127.0.0.1", port, server_hostname="localhost", ready_timeout=60, **options).start()
    web = HTTPServer(("127.0.0.1", https), Web)
    web.socket = tls.wrap_socket(web.socket, server_side=True)
    print("ready", flush=True)
    web.serve_forever()


main()
