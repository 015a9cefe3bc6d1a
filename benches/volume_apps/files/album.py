"""What the three albums share: the requests, and the uploads, which are never synced."""

import hashlib
from collections.abc import Iterable
from pathlib import Path
from typing import Protocol
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

UPLOADS = Path("/data/uploads")
PAGE_ROWS = 20


class Database(Protocol):
    def set_up(self) -> None: ...

    def add(self, name: str, digest: str) -> None: ...

    def newest(self) -> list[str]: ...

    def digests(self) -> Iterable[tuple[str, str]]:
        """Of all photos, after their names."""


def add(database: Database, name: str, content: bytes) -> None:
    (UPLOADS / name).write_bytes(content)
    database.add(name, hashlib.sha256(content).hexdigest())


def page(database: Database) -> str:
    names = database.newest()
    items = "".join(f"<li>{name}</li>" for name in names)
    return f"<ul>{items}</ul><p>The newest has {len((UPLOADS / names[0]).read_bytes())} bytes</p>"


def intact(database: Database) -> str:
    """The names of the photos that have both their row and their whole file."""
    return "\n".join(
        name
        for name, digest in database.digests()
        if (file := UPLOADS / name).exists() and hashlib.sha256(file.read_bytes()).hexdigest() == digest
    )


def serve(database: Database) -> WSGIApplication:
    """For the albums without a framework."""

    def application(request: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
        status, text = "200 OK", ""
        match request["REQUEST_METHOD"], *request["PATH_INFO"].split("/")[1:]:
            case "GET", "":
                text = page(database)
            case "GET", "intact":
                text = intact(database)
            case "POST", "set-up":
                database.set_up()
                status = "201 Created"
            case "POST", "photos", name:
                add(database, name, request["wsgi.input"].read())
                status = "201 Created"
            case _:
                status = "404 Not Found"
        body = text.encode()
        start_response(status, [("Content-Type", "text/html"), ("Content-Length", str(len(body)))])
        return [body]

    return application
