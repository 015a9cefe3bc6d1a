"""Gitea with SQLite. A read is a repository's page, and a write is the `git push` of a new branch with one commit."""

import json
import os
from base64 import b64encode
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from tempfile import mkdtemp
from typing import override

from testbed.differential.commands import run, until

from ..client import Site
from .base import START_SECONDS, App, Container

OWNER, PASSWORD = "ann", "only-for-the-bench"
GITEA = "gitea --work-path=/data --config=/data/app.ini"
FILL = f"""
cp /bench/gitea.ini /data/app.ini
{GITEA} migrate
{GITEA} admin user create --username={OWNER} --password={PASSWORD} --email=ann@example.org --must-change-password=false
"""
LOGIN = f"Basic {b64encode(f'{OWNER}:{PASSWORD}'.encode()).decode()}"
# Without the user's settings and proxies.
GIT_ENVIRONMENT = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_TERMINAL_PROMPT": "0"}
GIT_SETTINGS = (
    "core.fsync=none",
    f"http.extraHeader=Authorization: {LOGIN}",
    # A timeout kills only git itself. These end its helper, which has the connection.
    "http.lowSpeedLimit=1",
    "http.lowSpeedTime=30",
)
FIRST_FILES = {"README.md": "# Notes of the bench\n"} | {f"note-{n}.txt": f"Note {n}\n" * 100 for n in range(20)}


class Gitea(App):
    name = "gitea"
    containers = (Container("web", f"{GITEA} web", fill=FILL),)
    # Each push starts Gitea's large program three times, as hooks.
    short_seconds = 5.0

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.url = f"http://{site.address}:{site.port}/{OWNER}/notes.git"
        self.clone = mkdtemp(dir=site.folder)
        self.git("init", "--bare")
        self.commit("main", FIRST_FILES)

    def git(self, *words: str, stdin: str = "") -> str:
        settings = (*GIT_SETTINGS, *(f"http.extraHeader={name}: {value}" for name, value in self.site.headers.items()))
        options = ("-C", self.clone, *(word for setting in settings for word in ("-c", setting)))
        return run("git", *options, *words, stdin=stdin, environment=GIT_ENVIRONMENT, seconds=self.site.seconds)

    def commit(self, branch: str, files: Mapping[str, str]) -> None:
        # With a fixed time, `main` is the same commit for every client, so none needs to fetch it.
        lines = [f"commit refs/heads/{branch}", "committer Ann <ann@example.org> 1700000000 +0000", "data 4", "Note"]
        if branch != "main":
            lines.append("from refs/heads/main^0")
        for path, text in files.items():
            lines += [f"M 644 inline {path}", f"data {len(text)}", text]
        self.git("fast-import", "--quiet", stdin="\n".join(lines) + "\n")

    @override
    def set_up(self) -> None:
        until("Gitea", START_SECONDS, lambda: self.site.get("/api/healthz"))
        headers = {"Authorization": LOGIN, "Content-Type": "application/json"}
        self.site.post("/api/v1/user/repos", json.dumps({"name": "notes"}).encode(), headers, 201)
        self.git("push", self.url, "main")

    @override
    def read(self) -> None:
        self.expect(f"/{OWNER}/notes", "Notes of the bench")

    @override
    def write(self, id: str) -> None:
        self.commit(id, {f"{id}.txt": os.urandom(1000).hex()})
        self.git("push", self.url, id)

    @override
    def has(self, ids: AbstractSet[str]) -> set[str]:
        # Only a new clone needs all objects from the server.
        clone = mkdtemp(dir=self.site.folder)
        self.git("clone", "--bare", self.url, clone)
        branches = self.git("-C", clone, "for-each-ref", "--format=%(refname:short)", "refs/heads")
        return set(branches.split()).intersection(ids)
