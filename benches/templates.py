#!/usr/bin/env python3
"""Counts the public templates and compose files that a cluster accepts with an address. It uses dry runs, so no image is pulled.

usage: templates.py PONTOON COOLIFY DOKPLOY AWESOME

The folders are checkouts of coollabsio/coolify, Dokploy/templates and docker/awesome-compose. Each file without an address is printed with
the reason. Required variables get a value, services that share a host name get one, and a missing grant counts as given.
"""

import functools
import http.server
import io
import json
import os
import re
import signal
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]
FIRST_PORT = int(os.environ.get("PONTOON_BENCH_PORT", "19000"))
PATIENCE = 90


class Refused(Exception):
    pass


@dataclass
class Cluster:
    url: str
    token: str

    def send(self, method: str, path: str, body: Json | bytes | None = None) -> Json:
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        try:
            with urllib.request.urlopen(urllib.request.Request(self.url + path, data, headers, method=method), timeout=PATIENCE) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            raise Refused(json.load(error)["error"]["message"]) from None


@contextmanager
def start_cluster(pontoon: str, folder: Path) -> Iterator[Cluster]:
    ports = ["--port", str(FIRST_PORT), "--rest-port", str(FIRST_PORT + 700), "--grpc-port", str(FIRST_PORT + 710)]
    command = [pontoon, "dev", "--runtime", "process", "--source-network", "127.0.0.1", "--data-dir", str(folder / "data"), *ports]
    log = folder / "log"
    with log.open("w") as output:
        process = subprocess.Popen(command, env={**os.environ, "HOME": str(folder)}, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + PATIENCE
        while "Ctrl-C" not in log.read_text():
            if process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"the cluster did not start: {log.read_text()}")
            time.sleep(0.2)
        yield Cluster(f"http://127.0.0.1:{FIRST_PORT + 700}", (folder / "data/token").read_text().strip())
    finally:
        process.send_signal(signal.SIGINT)
        process.wait(PATIENCE)


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


def serve_catalogues(folder: Path, coolify: Path, dokploy: Path) -> str:
    """Dokploy's site joins the descriptions of its blueprints into one list, and so does this."""
    folder.mkdir()
    (folder / "coolify.json").symlink_to(coolify / "templates/service-templates-latest.json")
    (folder / "blueprints").symlink_to(dokploy / "blueprints")
    entries = [json.loads(path.read_text()) for path in sorted(dokploy.glob("blueprints/*/meta.json"))]
    (folder / "meta.json").write_text(json.dumps(entries))
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(QuietFiles, directory=str(folder)))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


def plan_template(cluster: Cluster, source: str, name: str) -> Json:
    """Does what the refusals say, as far as they ask for a value or a host name."""
    body: Json = {"source": source, "template": name, "dry_run": True, "set": {}, "domains": {}}
    while True:
        try:
            return cluster.send("POST", "/v1/projects/try/template", body)
        except Refused as refusal:
            values = dict.fromkeys(re.findall(r"--set (\S+)=VALUE", str(refusal)), "1")
            domains = {service: f"{service.lower().replace('_', '-')}.example.org" for service in re.findall(r"--domain (\S+)=HOST", str(refusal))}
            if values.items() <= body["set"].items() and domains.items() <= body["domains"].items():
                raise
            body["set"] |= values
            body["domains"] |= domains


def plan_folder(cluster: Cluster, folder: Path) -> Json:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        archive.add(folder, folder.name)
    return cluster.send("POST", "/v1/projects/try/deploy?dry_run=true", packed.getvalue())


def outcome(plan: Json) -> str:
    if any(service["url"] for service in plan["services"]):
        return "address, after a grant" if plan["missing_grants"] else "address"
    return "no address"


def main() -> None:
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    coolify, dokploy, awesome = (Path(folder).resolve() for folder in sys.argv[2:])
    with tempfile.TemporaryDirectory() as work, start_cluster(sys.argv[1], Path(work)) as cluster:
        url = serve_catalogues(Path(work) / "site", coolify, dokploy)
        for source, path in [("coolify", "/coolify.json"), ("dokploy", "")]:
            cluster.send("PUT", f"/v1/template-sources/{source}", {"url": url + path})
        found = cluster.send("GET", "/v1/templates")
        if found["errors"]:
            sys.exit("\n".join(found["errors"]))
        cases = [(one["source"], one["name"], functools.partial(plan_template, cluster, one["source"], one["name"])) for one in found["templates"]]
        folders = sorted({path.parent for path in awesome.glob("*/*compose.y*ml")})
        cases += [("awesome-compose", folder.name, functools.partial(plan_folder, cluster, folder)) for folder in folders]
        counts: Counter[tuple[str, str]] = Counter()
        for source, name, plan in cases:
            try:
                kind, reason = outcome(plan()), ""
            except Refused as refusal:
                kind, reason = "refused", " ".join(str(refusal).split())
            counts[source, kind] += 1
            if not kind.startswith("address"):
                print(f"{source}/{name}: {kind} {reason}", flush=True)
    for (source, kind), count in sorted(counts.items()):
        print(f"{source}: {count} {kind}")
    good = sum(count for (_, kind), count in counts.items() if kind.startswith("address"))
    print(f"FIGURE templates_with_address {100 * good / len(cases):.1f} % ({good} of {len(cases)})")


if __name__ == "__main__":
    main()
