#!/usr/bin/env python3
"""Deploys images with `pontoon dev` from Debian's docker-registry, behind TLS and token authentication.

usage: hack/test-registry.py BINARY [GIGABYTES]

With GIGABYTES, it also deploys an image with a layer of that size, and prints the cluster's memory. That takes seven times as much disk space.
Needs Docker, perl, openssl and Debian's mirror. Docker does not check the certificate of a registry on loopback.
"""

import base64
import gzip
import hashlib
import http.client
import io
import json
import os
import platform
import re
import secrets
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

OCI = "application/vnd.oci.image"
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
USER, PASSWORD = "me", "only-for-this-test"
# Answers with its file /page.
SERVER = r"""open F, "/page"; $page = <F>; socket S, 2, 1, 0; bind S, pack("Snx12", 2, $ENV{PORT}); listen S, 50;
while (accept C, S) { while (<C>) { last if /^\r$/ } print C "HTTP/1.0 200 OK\r\n\r\n$page"; close C }"""
# Each image notes in its volume that it has run. One that fails does that first, as with a migration.
WITH_DATA = r"""open F, "/page"; $page = <F>; open D, ">>/data/ran"; print D "$page;"; close D; exit 3 if $page eq "bad";
""" + SERVER.replace('"/page"', '"/data/ran"')

Json = dict[str, Any]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def until(what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not is_done():
        if time.monotonic() > deadline:
            sys.exit(f"FAILED registry: waited in vain for {what}")
        time.sleep(0.2)


def output(*command: str, given: bytes = b"") -> bytes:
    return subprocess.run(command, input=given, capture_output=True, check=True).stdout


def token(repository: str, actions: list[str]) -> str:
    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    certificate = "".join(Path("cert.pem").read_text().splitlines()[1:-1])
    now = int(time.time())
    claims = {"iss": "test", "sub": USER, "aud": "test", "iat": now, "nbf": now - 60, "exp": now + 3600}
    claims["access"] = [{"type": "repository", "name": repository, "actions": actions}]
    signed = ".".join(encoded(json.dumps(part).encode()) for part in [{"alg": "RS256", "x5c": [certificate]}, claims])
    return f"{signed}.{encoded(output('openssl', 'dgst', '-sha256', '-sign', 'key.pem', given=signed.encode()))}"


class Front(BaseHTTPRequestHandler):
    """Ends TLS, gives out tokens, and passes the rest to the registry, unless a fault is due."""

    protocol_version = "HTTP/1.1"
    registry_port = 0
    limited_until = 0.0
    breaks_off = False

    def answer(self, status: int, body: Json, headers: dict[str, str]) -> None:
        data = json.dumps(body).encode()
        self.send_response(status)
        for name, value in {**headers, "Content-Type": "application/json", "Content-Length": str(len(data))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data if self.command != "HEAD" else b"")

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(404, {}, {})

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.path == "/token":
            is_known = self.headers["Authorization"] == "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
            scope = parse_qs(url.query).get("scope", ["repository::"])[0].split(":")
            return self.answer(200, {"token": token(scope[1], ["pull"] if is_known else [])}, {})
        if "/manifests/" in url.path and (left := Front.limited_until - time.monotonic()) > 0:
            error = {"code": "TOOMANYREQUESTS", "message": "You have reached your pull rate limit"}
            return self.answer(429, {"errors": [error]}, {"Retry-After": str(int(left) + 1)})
        registry = http.client.HTTPConnection("127.0.0.1", self.registry_port)
        registry.putrequest(self.command, self.path, skip_host=True, skip_accept_encoding=True)
        for name, value in self.headers.items():
            registry.putheader(name, value)
        registry.endheaders()
        response = registry.getresponse()
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            self.send_header(name, value)
        self.end_headers()
        if Front.breaks_off and (response.length or 0) > 100_000:
            Front.breaks_off, self.close_connection = False, True
            self.wfile.write(response.read(50_000))
        else:
            shutil.copyfileobj(response, self.wfile, 1 << 20)
        return registry.close()

    do_HEAD = do_GET

    def log_message(self, *_: object) -> None:
        pass


class Registry:
    def __init__(self) -> None:
        # Unpacked and not installed, so that this machine gets no service.
        download = "apt-get download -qq docker-registry zstd"
        output("sh", "-ec", f"{download} || {{ apt-get update -qq; {download}; }}; for one in *.deb; do dpkg -x $one .; done")
        output("sh", "-c", "openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=127.0.0.1")
        self.front, Front.registry_port = ThreadingHTTPServer(("127.0.0.1", 0), Front), free_port()
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain("cert.pem", "key.pem")
        self.front.socket = tls.wrap_socket(self.front.socket, server_side=True)
        self.host = f"127.0.0.1:{self.front.server_port}"
        threading.Thread(target=self.front.serve_forever, daemon=True).start()
        auth = {"realm": f"https://{self.host}/token", "service": "test", "issuer": "test", "rootcertbundle": "cert.pem"}
        storage, listen = {"filesystem": {"rootdirectory": "store"}}, {"addr": f"127.0.0.1:{Front.registry_port}", "relativeurls": True}
        Path("registry.yml").write_text(json.dumps({"version": 0.1, "storage": storage, "http": listen, "auth": {"token": auth}}))
        self.process = subprocess.Popen(["usr/bin/docker-registry", "serve", "registry.yml"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until("the registry", lambda: socket.socket().connect_ex(("127.0.0.1", Front.registry_port)) == 0)
        perl = shutil.which("perl") or "perl"
        files = [perl, *re.findall(r"/\S+", output("ldd", perl).decode())]
        self.base = self.layer({file[1:]: Path(file).read_bytes() for file in files}, "gzip")
        self.config: Json = {"Cmd": [perl, "-e", SERVER]}

    def send(self, method: str, path: str, body: Any = None, kind: str = "application/octet-stream") -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection("127.0.0.1", Front.registry_port, blocksize=1 << 20)
        connection.request(method, path, body, {"Authorization": f"Bearer {token('shop', ['push', 'pull'])}", "Content-Type": kind})
        response = connection.getresponse()
        assert response.status < 300, response.read()
        return response

    def blob(self, content: io.BufferedIOBase, kind: str) -> Json:
        digest = f"sha256:{hashlib.file_digest(content, 'sha256').hexdigest()}"
        size = content.seek(0, os.SEEK_END)
        content.seek(0)
        self.send("PUT", f"{self.send('POST', '/v2/shop/blobs/uploads/').headers['Location']}&digest={digest}", content)
        return {"mediaType": kind, "digest": digest, "size": size}

    def layer(self, files: dict[str, bytes], compression: str) -> tuple[Json, str]:
        """Its descriptor, and the digest of its content."""
        plain = io.BytesIO()
        with tarfile.open(fileobj=plain, mode="w") as archive:
            for name, content in files.items():
                entry = tarfile.TarInfo(name)
                entry.size, entry.mode = len(content), 0o755
                archive.addfile(entry, io.BytesIO(content))
        packed = gzip.compress(plain.getvalue()) if compression == "gzip" else output("usr/bin/zstd", given=plain.getvalue())
        return self.blob(io.BytesIO(packed), f"{OCI}.layer.v1.tar+{compression}"), f"sha256:{hashlib.sha256(plain.getvalue()).hexdigest()}"

    def large_layer(self, gigabytes: float) -> tuple[Json, str]:
        entry = tarfile.TarInfo("noise")
        entry.size = int(gigabytes * 1e9)
        with tempfile.TemporaryFile(dir=".") as plain, open("/dev/urandom", "rb") as noise:
            with tarfile.open(fileobj=plain, mode="w", copybufsize=1 << 20) as archive:
                archive.addfile(entry, noise)
            plain.seek(0)
            blob = self.blob(plain, f"{OCI}.layer.v1.tar")
        return blob, blob["digest"]

    def manifest(self, name: str | None, content: Json) -> Json:
        data = json.dumps({"schemaVersion": 2, **content}).encode()
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        self.send("PUT", f"/v2/shop/manifests/{name or digest}", data, content["mediaType"])
        return {"mediaType": content["mediaType"], "digest": digest, "size": len(data)}

    def push_with_data(self, page: str) -> None:
        before = self.config
        self.config = {"Cmd": [before["Cmd"][0], "-e", WITH_DATA], "Volumes": {"/data": {}}}
        self.push("data", page)
        self.config = before

    def push(self, tag: str | None, page: str, compression: str = "gzip", on: str = ARCHITECTURE, more: tuple[Json, str] | None = None) -> Json:
        top = self.layer({"page": page.encode(), "padding": secrets.token_bytes(200_000)}, compression)
        layers, place = [self.base, *filter(None, [more]), top], {"architecture": on, "os": "linux"}
        config = {**place, "config": self.config, "rootfs": {"type": "layers", "diff_ids": [layer[1] for layer in layers]}}
        config = self.blob(io.BytesIO(json.dumps(config).encode()), f"{OCI}.config.v1+json")
        content = {"mediaType": f"{OCI}.manifest.v1+json", "config": config, "layers": [layer[0] for layer in layers]}
        return {**self.manifest(tag, content), "platform": place}


class Cluster:
    def __init__(self, binary: str, registry: str) -> None:
        self.binary, self.image, self.port = binary, f"{registry}/shop", free_port()
        self.env = {**os.environ, "HOME": os.getcwd(), "XDG_CONFIG_HOME": os.getcwd()}
        # Each of three controllers takes the next port.
        ports = f"--port {self.port} --rest-port 19700 --grpc-port 19710".split()
        with open("cluster.log", "w") as log:
            self.process = subprocess.Popen([binary, "dev", "--data-dir", "data", *ports], env=self.env, stdout=log, stderr=log)
        until("the cluster", lambda: "Ctrl-C" in Path("cluster.log").read_text())
        Path("empty").mkdir()

    def run(self, line: str, given: str = "") -> tuple[bool, str]:
        command = [self.binary, *line.split()]
        done = subprocess.run(command, cwd="empty", env=self.env, input=given, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        return done.returncode == 0, done.stdout

    def page(self, app: str = "shop") -> str:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        connection.request("GET", "/", headers={"Host": f"{app}.localhost"})
        return connection.getresponse().read().decode()

    def deploys(self, reference: str, page: str) -> None:
        began = time.monotonic()
        succeeded, printed = self.run(f"deploy --app shop --image {self.image}{reference}")
        if not succeeded or self.page() != page:
            sys.exit(f"FAILED registry: {reference} should serve {page!r}, and serves {self.page()!r}:\n{printed}")
        print(f"registry: {page}, after {time.monotonic() - began:.0f} s", flush=True)

    def refuses(self, reference: str, words: str) -> None:
        before = self.page()
        succeeded, printed = self.run(f"deploy --app shop --image {self.image}{reference}")
        if succeeded or words not in printed.splitlines()[-1] or self.page() != before:
            sys.exit(f"FAILED registry: {reference} should fail with {words!r}, and change nothing:\n{printed}")
        print(f"registry: {printed.splitlines()[-1]}", flush=True)

    def prints(self, line: str, words: str, succeeds: bool = True) -> None:
        succeeded, printed = self.run(line)
        if succeeded != succeeds or words not in printed:
            sys.exit(f"FAILED registry: `{line}` should print {words!r}:\n{printed}")

    def most_memory(self) -> int:
        """In MB."""
        return int(Path(f"/proc/{self.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1000


def updates(registry: Registry, cluster: Cluster) -> None:
    """Of an app with a volume, from a private tag."""

    def until_listed(words: str) -> None:
        until(words, lambda: re.search(f"^wiki .*{words}", cluster.run("image list")[1], re.MULTILINE) is not None)

    registry.push_with_data("one")
    assert cluster.run("app create wiki")[0]
    assert cluster.run(f"registry login {registry.host} --username {USER} --password-stdin --app wiki", PASSWORD)[0]
    cluster.prints(f"deploy --app wiki --image {cluster.image}:data", "is live")
    until_listed("up to date")
    cluster.prints("image update --app wiki", "already runs the newest")
    assert cluster.page("wiki") == "one;"

    registry.push_with_data("bad")
    cluster.prints("image update --app wiki", "previous image and the data of snapshot", succeeds=False)
    assert cluster.page("wiki") == "one;one;", cluster.page("wiki")
    print("registry: a failed update is undone with its data", flush=True)

    registry.push_with_data("two")
    # A host asks the registry at each restart, and otherwise only twice a day.
    assert cluster.run("restart --app wiki")[0]
    until_listed("update available")
    cluster.prints("status", "for wiki;")
    cluster.prints("image auto-update on --app wiki", "are on for wiki")
    subprocess.run([cluster.binary, "maintenance-window", "set", "* * * * *"], env=cluster.env, capture_output=True, check=True)
    until_listed("up to date")
    assert cluster.page("wiki") == "one;one;one;two;", cluster.page("wiki")
    print("registry: an automatic update in the maintenance window", flush=True)


def keeps_digest(registry: Registry, cluster: Cluster) -> None:
    """A compose service must not get the image of its failed update with its next change."""
    text = f"services:\n  site:\n    image: {cluster.image}:data\n    ports: ['8080:8080']\n    environment: [PORT=8080]\n"
    Path("empty/compose.yaml").write_text(text)
    registry.push_with_data("first")
    cluster.prints("app create blog-site", "blog-site")
    assert cluster.run(f"registry login {registry.host} --username {USER} --password-stdin --app blog-site", PASSWORD)[0]
    cluster.prints("deploy compose.yaml --app blog --pull", "site")
    registry.push_with_data("bad")
    cluster.prints("image update --project blog", "the data of snapshot", succeeds=False)
    Path("empty/compose.yaml").write_text(text + "    working_dir: /data\n")
    cluster.prints("deploy compose.yaml --app blog", "site")
    assert cluster.page("blog-site") == "first;first;first;", cluster.page("blog-site")
    Path("empty/compose.yaml").unlink()
    print("registry: a compose service keeps its digest", flush=True)


def cases(registry: Registry, cluster: Cluster, gigabytes: float) -> None:
    assert cluster.run("app create shop")[0]
    both = [registry.push(None, "foreign", on="s390x"), registry.push(None, "an index")]
    registry.manifest("live", {"mediaType": f"{OCI}.index.v1+json", "manifests": both})
    cluster.refuses(":live", "pontoon registry login")
    assert cluster.run(f"registry login {registry.host} --username {USER} --password-stdin --app shop", PASSWORD)[0]
    cluster.deploys(":live", "an index")
    registry.push("live", "a tag that has moved")
    cluster.deploys(":live", "a tag that has moved")
    cluster.deploys(f"@{registry.push(None, 'a digest')['digest']}", "a digest")
    cluster.refuses(":missing", "Check its name and tag")

    registry.push("broken", "a pull that broke off")
    Front.breaks_off = True
    cluster.deploys(":broken", "a pull that broke off")
    assert not Front.breaks_off

    registry.push("limited", "a short rate limit")
    Front.limited_until = time.monotonic() + 3600
    cluster.refuses(":limited", "limits the rate")
    Front.limited_until = time.monotonic() + 8
    cluster.deploys(":limited", "a short rate limit")

    registry.push("zstd", "zstd", compression="zstd")
    if int(output("docker", "version", "--format", "{{.Server.Version}}").split(b".")[0]) >= 23:
        cluster.deploys(":zstd", "zstd")
    else:
        cluster.refuses(":zstd", "needs Docker 23")

    updates(registry, cluster)
    keeps_digest(registry, cluster)

    if gigabytes:
        registry.push("large", f"{gigabytes} GB", more=registry.large_layer(gigabytes))
        before = cluster.most_memory()
        cluster.deploys(":large", f"{gigabytes} GB")
        print(f"registry: the cluster's most memory was {before} MB before that, and is {cluster.most_memory()} MB")

    registry.front.shutdown()
    registry.front.server_close()
    cluster.refuses(":other", registry.host)


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    binary = os.path.abspath(sys.argv[1])
    with tempfile.TemporaryDirectory(prefix="pontoon-registry.", dir="/var/tmp") as folder:
        os.chdir(folder)
        registry = Registry()
        try:
            cluster = Cluster(binary, registry.host)
            try:
                cases(registry, cluster, float(sys.argv[2]) if sys.argv[2:] else 0)
            finally:
                cluster.process.send_signal(signal.SIGINT)
                cluster.process.wait(120)
        finally:
            registry.process.kill()
            for image in output("docker", "image", "ls", "--quiet", f"{registry.host}/shop").decode().split():
                subprocess.run(["docker", "image", "rm", "--force", image], capture_output=True, check=False)


main()
