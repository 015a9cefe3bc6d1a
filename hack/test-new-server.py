#!/usr/bin/env python3
"""The first deploys on a server that has no images and no micromamba.

usage: hack/test-new-server.py BINARY classic|containerd [CASE]...

The server is a container with its own Docker: Debian 13's from our installer, or that of Debian's unstable branch with
containerd's image store. On its loopback, hack/new-server/registry.py answers under the makers' names. Its images are
stand-ins, with conda-forge's languages where the makers have theirs.

Needs root, micromamba, openssl, Debian's mirror, and the images of `make images`.
"""

import gzip
import hashlib
import json
import os
import platform
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parent.parent
SCRIPTS = REPOSITORY / "hack/new-server"
CACHE = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "new-server"
BLOBS = CACHE / "blobs"
OCI = "application/vnd.oci.image"
PLATFORM = {"architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()], "os": "linux"}
HUB, AMAZON, GOOGLE, MICROSOFT = "registry-1.docker.io", "public.ecr.aws", "mirror.gcr.io", "mcr.microsoft.com"
HOSTS = [HUB, AMAZON, GOOGLE, MICROSOFT, "auth.docker.io", "index.docker.io", "production.cloudflare.docker.com"]
USER, PASSWORD = "me", "only-for-this-test"
# As those of the lab's machines.
PRIVILEGES = [
    "--cap-add=ALL",
    *(f"--cap-drop={name}" for name in ("SYS_RESOURCE", "SYS_TIME", "SYS_MODULE")),
    *(f"--security-opt={name}=unconfined" for name in ("seccomp", "apparmor")),
    "--volume=/sys/fs/cgroup:/sys/fs/cgroup",
    "--cgroup-parent=/",
]
# For a first deploy on a busy machine.
COMMAND_SECONDS = 1200
START_SECONDS = 180

type Json = dict[str, Any]


class Failure(Exception):
    pass


def run(*words: str | Path, given: str = "", succeeds: bool = True) -> str:
    done = subprocess.run(
        words,
        input=given,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_SECONDS,
        check=False,
    )
    if (done.returncode == 0) != succeeds:
        raise Failure(f"`{words[-1]}` ended with code {done.returncode}:\n{done.stdout[-3000:]}")
    return done.stdout


def expect(text: str, *parts: str) -> None:
    if missing := [part for part in parts if part not in text]:
        raise Failure(f"{missing} should be in:\n{text[-3000:]}")


def until(attempt: Callable[[], object]) -> None:
    deadline = time.monotonic() + START_SECONDS
    while True:
        try:
            attempt()
        except Failure:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)
        else:
            return


def store(kind: str, content: Json) -> Json:
    data = json.dumps(content).encode()
    digest = hashlib.sha256(data).hexdigest()
    (BLOBS / digest).write_bytes(data)
    return {"mediaType": f"{OCI}.{kind}.v1+json", "digest": f"sha256:{digest}", "size": len(data)}


def layer(script: str) -> Json:
    """Of the file `layer.tar` that a script makes. It is kept between runs."""
    record = CACHE / f"{hashlib.sha256(script.encode()).hexdigest()}.json"
    if not record.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as folder:
            run("bash", "-ec", f"cd {shlex.quote(folder)}; {script}; gzip -1 layer.tar")
            packed = Path(folder, "layer.tar.gz")
            with packed.open("rb") as outer, gzip.open(packed) as inner:
                digest, content = (hashlib.file_digest(file, "sha256").hexdigest() for file in (outer, inner))
            size = packed.rename(BLOBS / digest).stat().st_size
        descriptor = {"mediaType": f"{OCI}.layer.v1.tar+gzip", "digest": f"sha256:{digest}", "size": size}
        record.write_text(json.dumps({"descriptor": descriptor, "content": f"sha256:{content}"}))
    found: Json = json.loads(record.read_text())
    return found


def debian(suite: str) -> Json:
    base = run("docker", "image", "inspect", "--format={{.Id}}", f"pontoon/base:{suite}").strip()
    return layer(f"id=$(docker create {base}); docker export --output layer.tar $id; docker rm $id")


def language(package: str, folder: str = "/usr/local", then: str = "true", part: str = "") -> Json:
    return layer(
        f"micromamba create --yes --always-copy --override-channels --channel conda-forge --prefix $PWD/conda "
        f"--relocate-prefix {folder} {package}; rm -rf conda/{{conda-meta,man,share/doc,share/man,lib/*.a}}; "
        f"mkdir -p root$(dirname {folder}); mv conda/{part} root{folder}; (cd root{folder}; {then}); "
        "chmod -R a+rX root; tar -C root -cf layer.tar usr"
    )


def image(*layers: Json, version: str = "1") -> str:
    """Returns the digest of its index."""
    settings = {"Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", f"VERSION={version}"]}
    files = {"type": "layers", "diff_ids": [one["content"] for one in layers]}
    history = [{"created_by": "a stand-in"} for _ in layers]
    config = {**PLATFORM, "created": "2026-01-01T00:00:00Z", "config": settings, "rootfs": files, "history": history}
    manifest = {"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", "config": store("config", config)}
    own = store("manifest", {**manifest, "layers": [one["descriptor"] for one in layers]})
    index = {"schemaVersion": 2, "mediaType": f"{OCI}.index.v1+json", "manifests": [{**own, "platform": PLATFORM}]}
    return str(store("index", index)["digest"])


def node(version: str) -> str:
    return image(debian("bookworm"), language("nodejs=24"), version=version)


def stand_ins() -> dict[str, str]:
    BLOBS.mkdir(parents=True, exist_ok=True)
    trixie = debian("trixie")
    python = language("python=3.12", then="find . -name '*.pyc' -delete")
    dotnet = ("/usr/share/dotnet", "true", "lib/dotnet")
    return {
        "debian:bookworm-slim": image(debian("bookworm")),
        "debian:trixie-slim": image(trixie),
        "node:24-slim": node("1"),
        "python:3.12-slim": image(trixie, python),
        # With a manifest of its own: containerd would not download the same one again.
        "python:3.12": image(trixie, python, version="2"),
        "ruby:4.0-slim": image(trixie, language("ruby=4.0")),
        "dotnet/aspnet:10.0": image(trixie, language("dotnet-aspnetcore=10.0", *dotnet)),
        "dotnet/sdk:10.0": image(trixie, language("dotnet=10.0", *dotnet)),
    }


def machine_image(store_name: str) -> str:
    steps = (SCRIPTS / "Dockerfile").read_text()
    if store_name == "containerd":
        steps += (REPOSITORY / "testbed/src/lab/machine/newest.Dockerfile").read_text()
    name = f"pontoon-test/new-server:{store_name}"
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "Dockerfile").write_text(steps)
        shutil.copy(REPOSITORY / "packaging/install.sh", folder)
        run("docker", "build", "--force-rm", "--tag", name, folder)
    return name


class Server:
    def __init__(self, folder: Path, tags: dict[str, str]) -> None:
        self.folder, self.tags, self.name = folder, tags, f"pontoon-new-server-{os.getpid()}"

    def start(self, binary: Path, store_name: str) -> None:
        names = ",".join(f"DNS:{host}" for host in HOSTS)
        request = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName={names}"
        run(*request.split(), "-keyout", self.folder / "key.pem", "-out", self.folder / "cert.pem")
        self.registries()
        # A build beside this test may replace the binary.
        shutil.copy(binary, self.folder / "pontoon")
        mounts = [f"{self.folder}:/test", f"{BLOBS}:/blobs:ro", f"{SCRIPTS}:/scripts:ro"]
        mounts += [f"{self.folder}/pontoon:/usr/local/bin/pontoon:ro", "/var/lib/docker", "/var/lib/containerd"]
        options = [*(f"--volume={one}" for one in mounts), *(f"--add-host={host}:127.0.0.1" for host in HOSTS)]
        options += ["--detach", "--init", f"--name={self.name}", *PRIVILEGES]
        run("docker", "run", *options, machine_image(store_name), "sh", "/scripts/boot.sh")
        until(lambda: self.ok("docker version"))
        engine = self.ok("docker info --format '{{.ServerVersion}} {{.DriverStatus}}'")
        has_images_or_micromamba = self.ok("docker image ls --all --quiet; command -v micromamba || true") != ""
        if has_images_or_micromamba or ("io.containerd" in engine) != (store_name == "containerd"):
            raise Failure(f"this is not the server to test: {engine}")
        expect(self.ok("cat /etc/docker/daemon.json"), "containerd-snapshotter")
        print(f"Docker {engine.split()[0]} with the {store_name} image store", flush=True)
        run("docker", "exec", "--detach", self.name, "sh", "-c", "pontoon dev >/test/cluster.log 2>&1")
        until(lambda: self.ok("grep Ctrl-C /test/cluster.log"))

    def stop(self) -> None:
        run("docker", "container", "rm", "--force", "--volumes", self.name)

    def registries(self, limited: tuple[str, ...] = (), down: tuple[str, ...] = ()) -> None:
        """Sets how they answer from now on, and forgets their requests."""
        state = {"tags": self.tags, "login": f"{USER}:{PASSWORD}", "limited": limited, "down": down}
        (self.folder / "state.new").write_text(json.dumps(state))
        (self.folder / "state.new").rename(self.folder / "state.json")
        (self.folder / "requests").write_text("")

    def requests(self) -> str:
        return (self.folder / "requests").read_text()

    def ok(self, script: str, given: str = "") -> str:
        return run("docker", "exec", "--interactive", self.name, "sh", "-ec", script, given=given)

    def refuses(self, script: str) -> str:
        """Returns the error without the log, as the dashboard and alerts show it."""
        return run("docker", "exec", self.name, "sh", "-ec", script, succeeds=False).rpartition("\nerror: ")[2]

    def source(self, app: str, files: dict[str, str]) -> str:
        """Returns the command that deploys it."""
        for name, text in files.items():
            path = self.folder / app / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        return f"cd /test/{app}; pontoon deploy --app {app} --yes"

    def page(self, app: str) -> str:
        return self.ok(f"curl --silent --show-error --max-time 30 --header 'Host: {app}.localhost' 127.0.0.1:8000")

    def in_image(self, runtime: str, command: str) -> str:
        return self.ok(f"docker run --rm --network none pontoon/run-{runtime}:1 {command}")


def dotnet_comes_from_microsoft(server: Server) -> None:
    settings = "<TargetFramework>net10.0</TargetFramework><ImplicitUsings>true</ImplicitUsings>"
    files = {
        "site.csproj": f'<Project Sdk="Microsoft.NET.Sdk.Web"><PropertyGroup>{settings}</PropertyGroup></Project>',
        "nuget.config": "<configuration><packageSources><clear /></packageSources></configuration>",
        "Program.cs": 'var app = WebApplication.Create(args); app.MapGet("/", () => '
        'TimeZoneInfo.FindSystemTimeZoneById("Asia/Calcutta").BaseUtcOffset.ToString()); app.Run();',
    }
    expect(server.ok(server.source("dotnet", files)), f"from {MICROSOFT}/dotnet/sdk:10.0")
    expect(server.page("dotnet"), "05:30")
    expect(server.requests(), f"{HUB} anonymous GET /v2/library/debian/manifests/")


def a_refused_server_is_told_why_and_a_login_helps(server: Server) -> None:
    """Debian 12 then comes from debootstrap, although apt names no mirror."""
    server.registries(limited=(HUB,), down=(AMAZON, GOOGLE))
    program = "require('http').createServer((_, answer) => answer.end('good day')).listen(process.env.PORT)"
    package = {"name": "shop", "engines": {"node": "24"}, "scripts": {"start": "node server.js"}}
    deploy = server.source("shop", {"package.json": json.dumps(package), "server.js": program})
    causes = ("node:24-slim", "pull rate limit", f"{AMAZON}: ", f"{GOOGLE}: ", "503")
    expect(server.refuses(deploy), *causes, "pontoon registry login --username")
    log_in = f"pontoon registry login --username {USER} --password-stdin --app shop"
    server.ok(log_in, "expired")
    expect(server.refuses(deploy), *causes, "with the app's login", "a valid login")
    server.ok(log_in, PASSWORD)
    expect(server.ok(deploy), "from node:24-slim")
    expect(server.page("shop"), "good day")
    told = {line.split()[0] for line in server.requests().splitlines() if line.split()[1] == USER}
    if told != {HUB, "auth.docker.io"}:
        raise Failure(f"only Docker Hub should get its login: {told}")


def python_comes_from_a_mirror_and_is_compiled(server: Server) -> None:
    server.registries(limited=(HUB,))
    server.ok("pontoon image build --run-only --runtime python-3.12")
    expect(server.requests(), f"{AMAZON} anonymous GET /v2/docker/library/python/blobs/")
    imports = server.in_image("python-3.12", "python3 -v -c 'import asyncio'")
    expect(imports, "code object from '/usr/local/lib/python3.12/asyncio/__pycache__/")
    server.in_image("python-3.12", "test -f /usr/share/zoneinfo/Europe/Kiev")


def a_dockerfile_gets_official_images_from_the_last_mirror(server: Server) -> None:
    server.registries(limited=(HUB, AMAZON))
    steps = 'FROM python:3.12\nCOPY index.html .\nEXPOSE 8000\nCMD ["python3", "-m", "http.server"]\n'
    server.ok(server.source("own", {"Dockerfile": steps, "index.html": "good day"}))
    expect(server.page("own"), "good day")
    expect(server.requests(), f"{GOOGLE} anonymous GET /v2/library/python/manifests/")
    server.ok("pontoon app remove own --yes")


def a_procfile_finds_the_commands_of_gems(server: Server) -> None:
    gem = 'Gem::Specification.new("greet", "1.0") { it.summary = it.author = "x"; it.executables = ["greet"] }'
    program = """#!/usr/bin/env ruby
        require "socket"
        Socket.tcp_server_loop("0.0.0.0", ENV["PORT"]) do |client|
          nil while client.gets&.match?(/\\S/)
          client.write "HTTP/1.0 200 OK\\r\\n\\r\\ngood day"
          client.close
        end"""
    files = {".ruby-version": "4.0", "Gemfile": 'gem "greet", path: "own"', "Procfile": "web: greet"}
    server.ok(server.source("ruby", {**files, "own/greet.gemspec": gem, "own/bin/greet": program}))
    expect(server.page("ruby"), "good day")


def postgres_knows_former_names_of_time_zones(server: Server) -> None:
    server.ok("pontoon db create postgres data")
    query = "SELECT timestamptz '2027-01-01 00:00Z' AT TIME ZONE 'Asia/Calcutta';"
    expect(server.ok("pontoon db connect data", query), "05:30")


def makers_images_are_not_left_behind(server: Server) -> None:
    def makers_images() -> set[str]:
        names = server.ok("docker image ls --format '{{.Repository}}:{{.Tag}}'").split()
        # Those of Dockerfiles have their own time.
        return {name for name in names if not name.startswith(("pontoon/", "<none>", GOOGLE))}

    renew = "pontoon image build --force --run-only --runtime node-24"
    server.ok(renew)
    if left := makers_images():
        raise Failure(f"these are still here: {left}")
    former = server.ok("docker pull --quiet node:24-slim | xargs docker image inspect --format '{{.Id}}'").strip()
    server.tags["node:24-slim"] = node("2")
    server.registries()
    server.ok(renew)
    server.refuses(f"docker image inspect {former}")
    if (left := makers_images()) != {"node:24-slim"}:
        raise Failure(f"only the name that the admin has pulled should stay: {left}")


CASES: dict[str, Callable[[Server], None]] = {
    "dotnet": dotnet_comes_from_microsoft,
    "login": a_refused_server_is_told_why_and_a_login_helps,
    "python": python_comes_from_a_mirror_and_is_compiled,
    "dockerfile": a_dockerfile_gets_official_images_from_the_last_mirror,
    "ruby": a_procfile_finds_the_commands_of_gems,
    "postgres": postgres_knows_former_names_of_time_zones,
    "leftovers": makers_images_are_not_left_behind,
}


def passes(case: Callable[[Server], None], server: Server) -> bool:
    began, name = time.monotonic(), case.__name__.replace("_", " ")
    server.registries()
    try:
        case(server)
    except (Failure, subprocess.TimeoutExpired) as failure:
        print(f"FAILED {name}: {failure}", flush=True)
        return False
    print(f"ok     {name} ({time.monotonic() - began:.0f} s)", flush=True)
    return True


def main() -> None:
    if len(sys.argv) < 3 or sys.argv[2] not in ("classic", "containerd") or set(sys.argv[3:]) - CASES.keys():
        sys.exit(f"{__doc__}\nCases: {' '.join(CASES)}")
    folder = Path(tempfile.mkdtemp(prefix="pontoon-new-server.", dir="/var/tmp"))
    server = Server(folder, stand_ins())
    try:
        server.start(Path(sys.argv[1]), sys.argv[2])
        results = [passes(CASES[name], server) for name in sys.argv[3:] or CASES]
    finally:
        server.stop()
        (folder / "pontoon").unlink(missing_ok=True)
    if not all(results):
        sys.exit(f"the logs are in {folder}")
    shutil.rmtree(folder)


main()
