"""Makes an app's source from steps, once, in a cache outside the repository."""

import fcntl
import hashlib
import os
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.differential.commands import Failure, run

SOURCES = Path(__file__).resolve().parent / "sources"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "pontoon-apps"
# For a download or a generator on a busy machine.
STEP_SECONDS = 600
# The machine's own, which has the certificate of a company's proxy. conda-forge's Java does not.
JAVA_TRUST_STORE = Path("/etc/ssl/certs/java/cacerts")
# No questions, and no reports to the tools' makers.
UNATTENDED = {
    "CI": "1",
    "DO_NOT_TRACK": "1",
    "DOTNET_CLI_TELEMETRY_OPTOUT": "1",
    "NEXT_TELEMETRY_DISABLED": "1",
    "npm_config_audit": "false",
    "npm_config_yes": "true",
}


@dataclass(frozen=True)
class Tool:
    """Packages of conda-forge. They only generate apps; Pontoon builds with its own."""

    packages: str

    def install(self) -> Path:
        if not shutil.which("micromamba"):
            raise Failure(f"this app's generator needs {self.packages} from conda-forge; install micromamba")
        prefix = CACHE / "tools" / self.packages.replace("=", "-").replace(" ", "-")
        if not (prefix / "complete").exists():
            shutil.rmtree(prefix, ignore_errors=True)
            options = ["--yes", "--prefix", str(prefix), "--channel", "conda-forge"]
            run("micromamba", "create", *options, *self.packages.split(), seconds=STEP_SECONDS)
            (prefix / "complete").touch()
        return prefix


@dataclass(frozen=True)
class Run:
    """A line for bash in the app's folder, which is named `notes` and has a temporary parent."""

    tool: Tool | None
    line: str

    def apply(self, folder: Path) -> None:
        within = ["micromamba", "run", "--prefix", str(self.tool.install())] if self.tool else []
        variables = os.environ | UNATTENDED
        if JAVA_TRUST_STORE.exists():
            variables.setdefault("MAVEN_OPTS", f"-Djavax.net.ssl.trustStore={JAVA_TRUST_STORE}")
        run(*within, "bash", "-ec", self.line, folder=folder, environment=variables, seconds=STEP_SECONDS)


@dataclass(frozen=True)
class Copy:
    """Lays a folder of `sources` over the app. `NAME.append` is added to the end of `NAME`."""

    source: str
    to: str = "."

    def files(self) -> dict[Path, bytes]:
        top = SOURCES / self.source
        return {path.relative_to(top): path.read_bytes() for path in sorted(top.rglob("*")) if path.is_file()}

    def apply(self, folder: Path) -> None:
        for name, content in self.files().items():
            path = folder / self.to / name
            if path.suffix == ".append":
                path = path.with_suffix("")
                content = path.read_bytes() + content
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)


@dataclass(frozen=True)
class Replace:
    file: str
    old: str
    new: str

    def apply(self, folder: Path) -> None:
        text = (folder / self.file).read_text()
        if (count := text.count(self.old)) != 1:
            raise Failure(f"{self.file} has `{self.old}` {count} times instead of once; correct the app's row")
        (folder / self.file).write_text(text.replace(self.old, self.new))


Step = Run | Copy | Replace


def generate(name: str, steps: Sequence[Step]) -> Path:
    """The cached source, which callers must not change. It is made anew when a step or one of our files changes."""
    inputs = [(step, step.files()) if isinstance(step, Copy) else step for step in steps]
    made = CACHE / "apps" / name / hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]
    made.parent.mkdir(parents=True, exist_ok=True)
    if made.exists():
        return made
    with (CACHE / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=CACHE) as work:
        # The holder's steps have time limits.
        fcntl.flock(lock, fcntl.LOCK_EX)
        if made.exists():
            return made
        folder = Path(work) / "notes"
        folder.mkdir()
        for step in steps:
            step.apply(folder)
        return folder.rename(made)
