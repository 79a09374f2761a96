"""Web and mail servers that print what they receive, one line each.

Usage: servers.py FOLDER HTTPS_PORT STARTTLS_PORT SMTPS_PORT PLAIN_SMTP_PORT HTTP_PORT.
The HTTP port is also a proxy, whose tunnels all end at this web server. FOLDER has server.crt and server.key.
"""

import email
import email.policy
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword, Session

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)


class Web(BaseHTTPRequestHandler):
    def do_CONNECT(self) -> None:
        print("CONNECT", self.path, self.headers["Proxy-Authorization"], flush=True)
        self.send_response(200)
        self.end_headers()
        with TLS.wrap_socket(self.connection, server_side=True) as tunnel:
            Web(tunnel, self.client_address, self.server)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        print("POST", self.path, self.headers["Authorization"], body, flush=True)
        self.send_response({"moved": 302, "busy": 429}.get(self.path.split("/")[1], 204))
        self.send_header("Retry-After", "1800")
        self.send_header("Location", "/login")
        self.send_header("Content-Length", "0")
        self.end_headers()


class Mail:
    def __init__(self) -> None:
        self.delays = ["450 try again later", "550 Relaying denied"]

    async def handle_RCPT(self, _server: SMTP, session: Session, envelope: Envelope, address: str, _options: list[str]) -> str:
        if address.startswith("gone@"):
            return "550 5.1.1 no such mailbox"
        if "." not in (session.host_name or ""):
            return "504 the greeting has no full domain name"
        if address.startswith("busy@") and self.delays:
            return self.delays.pop()
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server: SMTP, session: Session, envelope: Envelope) -> str:
        message = email.message_from_bytes(envelope.original_content or b"", policy=email.policy.default)
        if message["MIME-Version"] != "1.0":
            return "554 no MIME-Version"
        login = "login" if session.authenticated else "anonymous"
        print("MAIL", *envelope.rcpt_tos, login, message["Subject"], repr(message.get_payload()), flush=True)
        return "250 OK"


def authenticate(_server: SMTP, _session: Session, _envelope: Envelope, _mechanism: str, data: LoginPassword) -> AuthResult:
    return AuthResult(success=(data.login, data.password) == (b"ann", b"hunter2"), handled=False)


def main() -> None:
    folder = sys.argv[1]
    https, starttls, smtps, plain, http = map(int, sys.argv[2:])
    TLS.load_cert_chain(f"{folder}/server.crt", f"{folder}/server.key")
    for port, options in [
        (starttls, {"tls_context": TLS, "authenticator": authenticate}),
        (smtps, {"ssl_context": TLS}),
        (plain, {"enable_SMTPUTF8": False}),
    ]:
        Controller(Mail(), "127.0.0.1", port, server_hostname="localhost", ready_timeout=60, **options).start()
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", http), Web).serve_forever).start()
    web = ThreadingHTTPServer(("127.0.0.1", https), Web)
    web.socket = TLS.wrap_socket(web.socket, server_side=True)
    print("ready", flush=True)
    web.serve_forever()


main()
