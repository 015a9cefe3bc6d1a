#!/usr/bin/env python3
"""Measures deploys of the apps in testbed/apps beside their own tools, which run in a container of the same image.

usage: frameworks.py PONTOON [APP…]

first_deploy    `pontoon deploy` with base images but no caches, beside a cold install and build; one run
redeploy        one changed line until it is served, beside a warm build and the app's start; the median of three
stored          what a controller stores for that line, with the source, beside the files that the tool has changed
release         the first release with its layers, beside the tool's output

Sizes are those of tar archives with zstd at level 3. PONTOON_APPS_PORT is the first of the cluster's ten ports.
"""

import os
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from testbed.apps.cluster import start_cluster
from testbed.apps.corpus import APPS, Check
from testbed.apps.deployment import DEPLOY_SECONDS, Deployment, create
from testbed.differential.commands import Failure, run

WARM_RUNS = 3
MEGABYTE = 1e6
CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
# Starts $1 and waits until its page has $2. The caller limits the time.
START = r"""
setsid bash -c "$1" >/tmp/app.log 2>&1 &
echo $! >/tmp/app.pid
until (exec 3<>"/dev/tcp/127.0.0.1/$PORT" && printf 'GET / HTTP/1.0\r\nHost: peer\r\n\r\n' >&3 && grep -q "$2" <&3); do
    kill -0 $! || { cat /tmp/app.log; exit 1; }
    sleep 0.05
done 2>/dev/null
"""


@dataclass(frozen=True)
class Tools:
    """What a developer would type."""

    # Paths for `find`.
    output: str
    install: str = "npm ci --include=dev --no-audit"
    build: str = "npm run build"
    # A static site has none.
    start: str | None = None
    # Not timed.
    set_up: str = "true"
    only_size: bool = False


BENCHES = {
    "next": Tools(".next -not -path '.next/cache/*'", start="node_modules/.bin/next start"),
    "vite": Tools("dist"),
    "spring-boot": Tools(
        "target/notes-1.0.jar",
        set_up=f"java /pontoon/TrustStore.java {CERTIFICATES} /tmp/trust-store",
        install="true",
        build="MAVEN_OPTS='-Djavax.net.ssl.trustStore=/tmp/trust-store -Djavax.net.ssl.trustStorePassword=changeit'"
        " mvn --batch-mode -DskipTests -Dmaven.repo.local=$HOME/maven package",
        start="java -Dserver.port=$PORT -jar target/notes-1.0.jar",
    ),
    "go-cgo": Tools("notes", install="true", build="go build", start="./notes"),
    "nuxt": Tools(".output", only_size=True),
    "next-standalone": Tools(".next/standalone .next/static public", only_size=True),
}


@dataclass(frozen=True)
class Peer:
    container: str
    tools: Tools

    def shell(self, script: str, *arguments: str, stdin: str = "") -> str:
        words = ["docker", "exec", "--interactive", self.container, "bash", "-ec", script, "bash", *arguments]
        return run(*words, stdin=stdin, seconds=DEPLOY_SECONDS)

    def time(self, script: str, *arguments: str) -> float:
        """Measured inside, so that `docker exec` does not count."""
        timed = f"began=$EPOCHREALTIME\n{script}\necho; echo $began $EPOCHREALTIME"
        *_, began, ended = self.shell(timed, *arguments).split()
        return float(ended) - float(began)

    def redeploy(self, deployment: Deployment) -> float:
        edited = deployment.app.edited
        self.shell('cat >"$1"', edited, stdin=(deployment.source / edited).read_text())
        seconds = self.time(self.tools.build)
        if not self.tools.start:
            self.shell(f"grep -rq {deployment.marker} {self.tools.output}")
            return seconds
        seconds += self.time(START, self.tools.start, deployment.marker)
        self.shell('kill -KILL -- "-$(cat /tmp/app.pid)"')
        return seconds

    def output(self) -> dict[str, str]:
        """The digests of the built files, by their paths."""
        lines = self.shell(f"find {self.tools.output} -type f -exec sha256sum {{}} +").splitlines()
        return {path: digest for digest, path in (line.split(maxsplit=1) for line in lines)}

    def packed_megabytes(self, paths: Iterable[str]) -> float:
        pack = f"docker exec --interactive {self.container} tar --create --files-from - | zstd -3 | wc --bytes"
        return int(run("bash", "-o", "pipefail", "-c", pack, stdin="\n".join(sorted(paths)))) / MEGABYTE


def database_options(deployment: Deployment) -> list[str]:
    """Puts the peer into the network of the app's database."""
    if Check.ROW in deployment.app.exempt:
        return []
    # The test of a backup has a container too, for some seconds.
    [server] = deployment.cluster.containers(deployment.database, r"--filter=name=\.server$")
    url = urlsplit(deployment.cluster.call("db", "url", deployment.database).strip())
    place = f"127.0.0.1:5432{url.path}"
    return [
        f"--network=container:{server}",
        f"--env=DATABASE_URL=postgres://{url.username}:{url.password}@{place}",
        f"--env=SPRING_DATASOURCE_URL=jdbc:postgresql://{place}?user={url.username}&password={url.password}",
    ]


@contextmanager
def start_peer(deployment: Deployment, tools: Tools) -> Iterator[Peer]:
    builds = [event for event in deployment.cluster.events() if "pontoon.build" in event.attributes]
    options = ["--detach", "--init", "--user=root", "--volume=/peer", "--workdir=/peer/app", "--env=HOME=/peer"]
    options += ["--env=PORT=3000", "--env=NEXT_TELEMETRY_DISABLED=1", f"--env=NODE_EXTRA_CA_CERTS={CERTIFICATES}"]
    options += [f"--volume={os.environ.get('SSL_CERT_FILE', CERTIFICATES)}:{CERTIFICATES}:ro"]
    options += database_options(deployment)
    peer = Peer(run("docker", "run", *options, builds[-1].attributes["image"], "sleep", "2h").strip(), tools)
    try:
        run("docker", "cp", f"{deployment.source}/.", f"{peer.container}:/peer/app")
        peer.shell(tools.set_up)
        yield peer
    finally:
        run("docker", "rm", "--force", "--volumes", peer.container)


def figure(name: str, unit: str, runs: list[tuple[float, float]]) -> None:
    ours, theirs = map(median, zip(*runs, strict=True))
    print(f"FIGURE {name} {ours:.3f} {unit} peer tool {theirs:.3f} ratio {ours / theirs:.2f}", flush=True)


def measure_redeploys(deployment: Deployment, peer: Peer, name: str) -> None:
    times, sizes = [], []
    for _ in range(WARM_RUNS):
        blobs, files, servos = deployment.cluster.blobs(), peer.output(), deployment.containers()
        deployment.change_one_line()
        began = time.monotonic()
        deployment.deploy()
        deployment.check_edition()
        seconds = time.monotonic() - began
        stored = sum(size for digest, size in deployment.cluster.blobs().items() if digest not in blobs)
        if not stored:
            raise Failure("found no new blob in the controllers' folders")
        # They would take CPU time from the peer.
        deployment.wait_for_exits(servos)
        times.append((seconds, peer.redeploy(deployment)))
        changed = [path for path, _ in peer.output().items() - files.items()]
        sizes.append((stored / MEGABYTE, peer.packed_megabytes([deployment.app.edited, *changed])))
    figure(f"{name}_redeploy", "s", times)
    figure(f"{name}_stored", "MB", sizes)


def measure(program: Path, app: str, logs: Path) -> None:
    tools, name = BENCHES[app], app.replace("-", "_")
    if not tools.only_size:
        # Builds the base images. On the same cluster, it would leave layers for the measured deploy.
        with start_cluster(program, logs) as cluster, create(cluster, APPS[app]) as deployment:
            deployment.deploy()
    with start_cluster(program, logs) as cluster, create(cluster, APPS[app]) as deployment:
        first = deployment.deploy()
        deployment.check_edition()
        with start_peer(deployment, tools) as peer:
            cold = peer.time(f"{tools.install}\n{tools.build}")
            if tools.only_size:
                sizes = deployment.release_bytes() / MEGABYTE, peer.packed_megabytes(peer.output())
                figure(f"{name}_release", "MB", [sizes])
                return
            figure(f"{name}_first_deploy", "s", [(first, cold)])
            measure_redeploys(deployment, peer, name)


def main(arguments: list[str]) -> int:
    if not arguments or not set(arguments[1:]) <= BENCHES.keys():
        print(__doc__, "apps:", *BENCHES, file=sys.stderr)
        return 2
    logs, status = Path(tempfile.mkdtemp(prefix="frameworks-")), 0
    print(f"the logs are in {logs}", flush=True)
    for app in arguments[1:] or BENCHES:
        try:
            measure(Path(arguments[0]), app, logs / app)
        except Failure as failure:
            print(f"FAILED {app}: {failure}", flush=True)
            status = 1
    return status


sys.exit(main(sys.argv[1:]))
