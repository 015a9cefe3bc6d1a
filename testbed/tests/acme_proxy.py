"""Stands before pebble, and adds faults of public authorities. A host name says which one it meets.

limited.*  is refused with a rate limit of its domain
slow.*     is answered "not yet, ask tomorrow" once while it is validated, and once while its certificate is issued

It also has ARI, which this pebble lacks: it wants the first certificate that it is asked about renewed at once.
GET /replaced says whether an order has named that one.

usage: acme_proxy.py PORT PEBBLE_ADDRESS CERTIFICATE KEY CA
"""

import base64
import json
import ssl
import sys
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT, PEBBLE, CERTIFICATE, KEY, CA = sys.argv[1:]
LIMITED = {
    "type": "urn:ietf:params:acme:error:rateLimited",
    "detail": 'too many certificates (50) already issued for "other.test" in the last 168h0m0s',
    "status": 429,
}
TRUSTING = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TRUSTING.load_verify_locations(CA)
TOMORROW = {"retry-after": "86400"}
# The statuses that a slow order has yet to be shown with, in place of its real ones.
DELAYS = {"ready": "pending", "valid": "processing"}
REVOKED: list[str] = []
REPLACED: list[str] = []


def renewal_info(certificate: str) -> bytes:
    if not REVOKED:
        REVOKED.append(certificate)
    year = 2000 if certificate in REVOKED else 2100
    window = {"start": f"{year}-01-01T00:00:00Z", "end": f"{year}-01-02T00:00:00Z"}
    return json.dumps({"suggestedWindow": window}).encode()


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass

    def answer(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.send_response(status)
        for name, value in {**headers, "content-length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        wanted = base64.urlsafe_b64decode(json.loads(body)["payload"] + "==") if self.path == "/order-plz" else b"{}"
        if b'"limited.' in wanted:
            return self.answer(429, TOMORROW, json.dumps(LIMITED).encode())
        if self.path.startswith("/ari/"):
            return self.answer(200, TOMORROW, renewal_info(self.path.removeprefix("/ari/")))
        if self.path == "/replaced":
            return self.answer(200, {}, json.dumps(bool(REVOKED) and REPLACED == REVOKED).encode())
        # Pebble builds its URLs from the header Host, so they all lead here.
        pebble = HTTPSConnection(PEBBLE, timeout=60, context=TRUSTING)
        pebble.request(self.command, self.path, body, dict(self.headers))
        answer = pebble.getresponse()
        text = answer.read()
        headers = {name: answer.headers[name] for name in ["location", "replay-nonce"] if name in answer.headers}
        if self.path.startswith("/my-order/") and b'"slow.' in text and (order := json.loads(text))["status"] in DELAYS:
            text = json.dumps({**order, "status": DELAYS.pop(order["status"])}).encode()
            headers |= TOMORROW
        if self.path == "/dir":
            text = json.dumps({**json.loads(text), "renewalInfo": f"https://{self.headers['host']}/ari"}).encode()
        if replaces := json.loads(wanted).get("replaces"):
            REPLACED.append(replaces)
            text = json.dumps({**json.loads(text), "replaces": replaces}).encode()
        return self.answer(answer.status, headers, text)

    do_GET = do_HEAD = do_POST = forward


server = ThreadingHTTPServer(("127.0.0.1", int(PORT)), Handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(CERTIFICATE, KEY)
server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
