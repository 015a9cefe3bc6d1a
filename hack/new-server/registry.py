"""Answers on loopback as Docker Hub, Amazon's and Google's mirrors, and Microsoft's registry.

usage: registry.py FOLDER BLOBS

FOLDER has the certificate, and `state.json`, which is read for each request. Requests are logged there in `requests`.
"""

import base64
import json
import shutil
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

FOLDER, BLOBS = map(Path, sys.argv[1:])
HUB, HUB_TOKENS, HUB_BLOBS = "registry-1.docker.io", "auth.docker.io", "production.cloudflare.docker.com"
# What each registry puts before an image's name.
PREFIXES = {HUB: "library/", "public.ecr.aws": "docker/library/", "mirror.gcr.io": "library/", "mcr.microsoft.com": ""}
# The registries that want a token from anonymous clients, too, with their realm and service.
REALMS = {
    HUB: (f"https://{HUB_TOKENS}/token", "registry.docker.io"),
    "public.ecr.aws": ("https://public.ecr.aws/token/", "public.ecr.aws"),
}
ANONYMOUS = "anonymous"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def begin(self, status: int, size: int, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in {"Content-Type": "application/json", "Content-Length": str(size), **headers}.items():
            self.send_header(name, value)
        self.end_headers()

    def answer(self, status: int, body: dict[str, Any], headers: dict[str, str] | None = None) -> None:
        data = json.dumps(body).encode()
        self.begin(status, len(data), headers or {})
        if self.command != "HEAD":
            self.wfile.write(data)

    def refuse(self, status: int, code: str, message: str, headers: dict[str, str] | None = None) -> None:
        self.answer(status, {"errors": [{"code": code, "message": message}]}, headers)

    def send_blob(self, digest: str, is_manifest: bool) -> None:
        path = BLOBS / digest.removeprefix("sha256:")
        kind = json.loads(path.read_bytes())["mediaType"] if is_manifest else "application/octet-stream"
        self.begin(200, path.stat().st_size, {"Content-Type": kind, "Docker-Content-Digest": digest})
        if self.command != "HEAD":
            with path.open("rb") as blob:
                shutil.copyfileobj(blob, self.wfile, 1 << 20)

    def give_token(self, login: str | None, valid_login: str) -> None:
        """A token is the name of its user."""
        if login not in (None, valid_login):
            return self.answer(401, {"details": "incorrect username or password"})
        token = login.split(":")[0] if login else ANONYMOUS
        return self.answer(200, {"token": token, "access_token": token, "expires_in": 300})

    def note(self, user: str) -> None:
        with (FOLDER / "requests").open("a") as log:
            print(self.headers["Host"], user, self.command, self.path, file=log)

    def do_POST(self) -> None:
        """containerd asks for its token in this way if it has a login."""
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.note(form["username"][0])
        state = json.loads((FOLDER / "state.json").read_text())
        self.give_token(f"{form['username'][0]}:{form['password'][0]}", state["login"])

    def do_GET(self) -> None:
        host, path = self.headers["Host"], urlsplit(self.path).path
        scheme, _, secret = self.headers.get("Authorization", "").partition(" ")
        login = base64.b64decode(secret).decode() if scheme == "Basic" else None
        user = (login or secret or ANONYMOUS).split(":")[0]
        self.note(user)
        state = json.loads((FOLDER / "state.json").read_text())
        if host in state["down"]:
            return self.refuse(503, "UNAVAILABLE", "service unavailable")
        if path.startswith("/token"):
            return self.give_token(login, state["login"])
        if host == HUB_BLOBS:
            return self.send_blob(path[1:], is_manifest=False)
        if host in REALMS and scheme != "Bearer":
            challenge = 'Bearer realm="{}",service="{}"'.format(*REALMS[host])
            return self.refuse(401, "UNAUTHORIZED", "authentication required", {"WWW-Authenticate": challenge})
        if path == "/v2/":
            return self.answer(200, {})
        repository, kind, reference = path.removeprefix("/v2/").rsplit("/", 2)
        if kind == "blobs" and host == HUB:
            return self.answer(307, {}, {"Location": f"https://{HUB_BLOBS}/{reference}"})
        if kind == "blobs":
            return self.send_blob(reference, is_manifest=False)
        # As at Docker Hub, only the download of a manifest counts.
        if host in state["limited"] and user == ANONYMOUS and self.command == "GET":
            return self.refuse(429, "TOOMANYREQUESTS", "You have reached your unauthenticated pull rate limit.")
        is_own = {name: name.startswith("dotnet/") == (host == "mcr.microsoft.com") for name in state["tags"]}
        tags = {PREFIXES[host] + name: digest for name, digest in state["tags"].items() if is_own[name]}
        digest = tags.get(f"{repository}:{reference}", reference)
        if kind != "manifests" or not (digest.startswith("sha256:") and (BLOBS / digest[7:]).exists()):
            return self.refuse(404, "MANIFEST_UNKNOWN", "manifest unknown")
        return self.send_blob(digest, is_manifest=True)

    do_HEAD = do_GET


server = ThreadingHTTPServer(("127.0.0.1", 443), Handler)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(FOLDER / "cert.pem", FOLDER / "key.pem")
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
