"""Builds the images of `images/Dockerfile`, and serves them from a registry on loopback."""

import hashlib
import http.client
import json
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import tools
from commands import Failure, free_ports, run, server, until

RECIPES = tools.HERE / "images"
# Without the first stage, which only holds what all have in common.
NAMES = re.findall(r"^FROM \S+ AS (\S+)$", (RECIPES / "Dockerfile").read_text(), re.MULTILINE)[1:]
LOCAL = "pontoon-differential"
LABEL = "pontoon-differential.recipe"
# For one image with its packages, on two busy cores.
BUILD_SECONDS = 1200
START_SECONDS = 30
MANIFESTS = "application/vnd.docker.distribution.manifest.v2+json, application/vnd.oci.image.index.v1+json"


def build(work: Path) -> None:
    """Builds the images whose recipe has changed."""
    run(tools.REPOSITORY / "images/build.sh", "--runtime", "procfile", "--run-only", seconds=BUILD_SECONDS)
    recipe = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(RECIPES.iterdir()))).hexdigest()
    current = run("docker", "images", "--filter", f"label={LABEL}={recipe}", "--format", "{{.Repository}}").split()
    context = shutil.copytree(RECIPES, work / "images")
    # For pip behind a proxy that inspects TLS.
    shutil.copy(os.environ.get("SSL_CERT_FILE", "/etc/ssl/certs/ca-certificates.crt"), context / "ca-certificates.crt")
    for name in NAMES:
        if f"{LOCAL}/{name}" not in current:
            print(f"building the image {name}")
            options = ["--force-rm", "--target", name, "--tag", f"{LOCAL}/{name}", "--label", f"{LABEL}={recipe}"]
            run("docker", "build", *options, context, seconds=BUILD_SECONDS)


@contextmanager
def serve(work: Path) -> Iterator[str]:
    """Yields the address of a registry with all images. Its files are kept, since a push takes long."""
    address = f"127.0.0.1:{free_ports(1)}"
    storage = {"filesystem": {"rootdirectory": str(tools.CACHE / "registry")}}
    config = work / "registry.yaml"
    config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": address}}))
    with server(tools.registry(), "serve", config, log=work / "registry.log"):
        try:
            until("the registry", START_SECONDS, lambda: get(address, "/v2/"))
            for name in NAMES:
                push(address, name)
            forget(address)
            yield address
        finally:
            forget(address)


@contextmanager
def removing_derived_images() -> Iterator[None]:
    """Afterwards removes the images that Pontoon has made of ours, which inherit their label."""

    def derived() -> set[str]:
        options = ["--filter", f"label={LABEL}", "--format", "{{.Repository}}:{{.Tag}}"]
        return set(run("docker", "images", *options, "pontoon/bundle").split())

    before = derived()
    try:
        yield
    finally:
        if made := derived() - before:
            run("docker", "image", "rm", *made)


def push(address: str, name: str) -> None:
    image = run("docker", "image", "inspect", "--format", "{{.Id}}", f"{LOCAL}/{name}").strip()
    if image not in get(address, f"/v2/{name}/manifests/latest"):
        print(f"pushing the image {name}")
        run("docker", "tag", image, f"{address}/{name}")
        run("docker", "push", f"{address}/{name}", seconds=BUILD_SECONDS)


def forget(address: str) -> None:
    """Removes the registry's names from the engine, so that the next user of an image has to pull it."""
    if names := run("docker", "images", "--format", "{{.Repository}}:{{.Tag}}", f"{address}/*:latest").split():
        run("docker", "image", "rm", *set(names))


def get(address: str, path: str) -> str:
    """The headers and the body of the answer. Which of them has an image's id depends on Docker's image store."""
    try:
        with closing(http.client.HTTPConnection(address, timeout=START_SECONDS)) as connection:
            connection.request("GET", path, headers={"Accept": MANIFESTS})
            answer = connection.getresponse()
            return f"{answer.headers}{answer.read().decode()}"
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"{address}{path}: {error}") from None
