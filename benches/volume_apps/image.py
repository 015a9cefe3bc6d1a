"""The one image that has the programs of all apps. Their own files are mounted, so a change of those builds nothing."""

import hashlib
import os
import shutil
import sys
import tempfile
from functools import cache
from pathlib import Path

from testbed.differential.commands import Failure, run

RECIPE = Path(__file__).with_name("Dockerfile")
BASE = "pontoon/base:trixie"
# As in the recipe. Servos do not run as root either.
USER = 10001
# It takes a few minutes on an idle machine.
BUILD_SECONDS = 1800


def exists(name: str) -> bool:
    return bool(run("docker", "image", "ls", "--quiet", name).strip())


@cache
def image() -> str:
    """Its name. It is built unless there is one of this recipe."""
    name = f"pontoon-volume-apps:{hashlib.sha256(RECIPE.read_bytes()).hexdigest()[:12]}"
    if exists(name):
        return name
    if not exists(BASE):
        raise Failure(f"the image {BASE} is missing: run images/build.sh")
    if not (micromamba := shutil.which("micromamba")):
        raise Failure("Gitea, MongoDB and Python come from conda-forge: install micromamba")
    print(f"building {name}, once", file=sys.stderr)
    with tempfile.TemporaryDirectory() as context:
        shutil.copy(RECIPE, context)
        shutil.copy(micromamba, context)
        # For networks whose proxy has its own certificate authority.
        shutil.copy(os.environ.get("SSL_CERT_FILE", "/etc/ssl/certs/ca-certificates.crt"), Path(context, "trusted.crt"))
        run("docker", "build", "--force-rm", "--tag", name, context, seconds=BUILD_SECONDS)
    return name
