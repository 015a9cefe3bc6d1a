"""Deploys an app with the client that openapi-python-client has generated; started by openapi.rs.

Usage: generated_client.py URL FOLDER_OF_THE_APP, with the token in PONTOON_TOKEN and the client on PYTHONPATH.
"""

import importlib
import io
import os
import pkgutil
import sys
import tarfile
import time

import httpx
import pontoon_client
from pontoon_client import AuthenticatedClient
from pontoon_client.api.apps import create_app, list_apps, list_servos, show_app
from pontoon_client.api.builds import (
    show_build,
    show_deployment,
    start_build,
    upload_source,
)
from pontoon_client.api.scaling import show_autoscale
from pontoon_client.models import (
    BuildState,
    CreateApp,
    DeploymentState,
    ErrorCode,
    ServoState,
    StartBuild,
)
from pontoon_client.types import File

APP = "generated"
# A deploy takes a few seconds, or much longer on a busy machine.
PATIENCE_S = 90


def ok(response):
    assert response.status_code == 200, response.content
    return response.parsed


def until(what, read, is_done):
    deadline = time.monotonic() + PATIENCE_S
    while not is_done(found := ok(read())):
        assert time.monotonic() < deadline, f"still waiting for {what}: {found}"
        time.sleep(0.1)
    return found


def check_that_nothing_was_dropped(document):
    def plain(name):
        return name.replace("_", "").lower()

    modules = [module.name for module in pkgutil.walk_packages(pontoon_client.__path__, "pontoon_client.")]
    for module in modules:
        importlib.import_module(module)
    endpoints = {plain(name.split(".")[3]) for name in modules if name.count(".") == 3}
    wanted = {plain(one["operationId"]) for methods in document["paths"].values() for one in methods.values()}
    assert endpoints == wanted, endpoints ^ wanted
    # Plain strings and numbers get no class.
    schemas = document["components"]["schemas"]
    models = {plain(name) for name, schema in schemas.items() if "properties" in schema or "enum" in schema}
    missing = models - {plain(name) for name in pontoon_client.models.__all__}
    assert not missing, missing


def packed(folder):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz") as tar:
        tar.add(folder, arcname=".")
    archive.seek(0)
    return File(payload=archive)


def deploy(client, folder):
    assert ok(create_app.sync_detailed(client=client, body=CreateApp(name=APP))).live is None
    source = ok(upload_source.sync_detailed(APP, client=client, body=packed(folder)))
    build = ok(start_build.sync_detailed(APP, client=client, body=StartBuild(source=source.digest)))
    build = until(
        "the build",
        lambda: show_build.sync_detailed(APP, build.id, client=client),
        lambda now: now.state in (BuildState.SUCCEEDED, BuildState.FAILED),
    )
    assert build.state == BuildState.SUCCEEDED, build
    deployment = until(
        "the deployment",
        lambda: show_deployment.sync_detailed(APP, build.deployment, client=client),
        lambda now: now.state in (DeploymentState.DONE, DeploymentState.FAILED),
    )
    assert deployment.state == DeploymentState.DONE, deployment


def read(client):
    app = ok(show_app.sync_detailed(APP, client=client))
    assert app.live == 1 and app.ready == app.scale["web"].count > 0, app
    assert ServoState.READY in [servo.state for servo in ok(list_servos.sync_detailed(APP, client=client))]
    assert ok(show_autoscale.sync_detailed(APP, client=client)).rules.additional_keys == []
    assert [one.name for one in ok(list_apps.sync_detailed(client=client, limit=1, filter_="live=1"))] == [APP]
    assert show_app.sync("nothing", client=client).error.code == ErrorCode.NOT_FOUND


def main(url, folder):
    # Proxy settings of the environment must not get the token.
    options = {"trust_env": False}
    timeout = httpx.Timeout(PATIENCE_S)
    client = AuthenticatedClient(url, token=os.environ["PONTOON_TOKEN"], timeout=timeout, httpx_args=options)
    check_that_nothing_was_dropped(client.get_httpx_client().get("/v1/openapi.json").json())
    deploy(client, folder)
    read(client)


if __name__ == "__main__":
    main(*sys.argv[1:])
