"""Finds or installs the programs that the test needs, beside cargo's builds."""

import os
import re
import shutil
from pathlib import Path

from commands import Failure, run

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
TARGET = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target")
# What is kept between runs.
CACHE = TARGET / "differential"
# Pinned, since it is the reference.
COMPOSE_VERSION = "5.5.1"
# The cases use `include` and optional env files.
OLDEST_COMPOSE = (2, 24)
INSTALL_SECONDS = 600


def pontoon() -> Path:
    program = Path(os.environ.get("PONTOON_BIN", TARGET / "debug/pontoon")).resolve()
    if not program.is_file():
        raise Failure(f"{program} does not exist; run `make program`, or set PONTOON_BIN")
    return program


def registry() -> Path:
    return Path(shutil.which("docker-registry") or from_debian("docker-registry"))


def compose() -> Path:
    if shutil.which("micromamba"):
        prefix = CACHE / f"compose-{COMPOSE_VERSION}"
        program = prefix / "bin/docker-compose"
        if not program.exists():
            print(f"installing Docker Compose {COMPOSE_VERSION} from conda-forge")
            package = f"docker-compose={COMPOSE_VERSION}"
            run("micromamba", "create", "-y", "-p", prefix, "-c", "conda-forge", package, seconds=INSTALL_SECONDS)
        return program
    advice = "install micromamba, or Docker Compose {}.{} or later as `docker-compose`".format(*OLDEST_COMPOSE)
    program = Path(shutil.which("docker-compose") or from_debian("docker-compose"))
    try:
        version = run(program, "version", "--short").strip()
    except Failure as failure:
        raise Failure(f"{failure}\n{advice}") from None
    # Some builds only call themselves "dev".
    if () < tuple(map(int, re.findall(r"\d+", version)[:2])) < OLDEST_COMPOSE:
        raise Failure(f"Docker Compose {version} is too old for the cases; {advice}")
    return program


def from_debian(package: str) -> Path:
    """Only unpacks the package: installed, the registry would start as a service that listens on all addresses."""
    folder = CACHE / package
    if not (folder / "usr").exists():
        print(f"unpacking Debian's {package}")
        folder.mkdir(parents=True, exist_ok=True)
        try:
            run("apt-get", "download", package, folder=folder, seconds=INSTALL_SECONDS)
        except Failure as failure:
            raise Failure(f"{failure}\nrun `apt-get update`, or install {package} yourself") from None
        run("dpkg-deb", "--extract", max(folder.glob("*.deb")), folder)
    return next(path for path in sorted(folder.glob(f"usr/**/{package}")) if path.is_file())
