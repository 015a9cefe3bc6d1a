"""Three small apps with the same requests. A write is an upload with a row, and a read is a page of the newest ones."""

import os
from collections.abc import Set as AbstractSet
from typing import override

from testbed.differential.commands import until

from .base import START_SECONDS, App, Container

UPLOAD_BYTES = 50_000
# Enough to fill the page.
FIRST_UPLOADS = 20


def web(module: str) -> Container:
    options = "--bind=:8080 --workers=2 --threads=4 --keep-alive=120 --worker-tmp-dir=/dev/shm --pythonpath=/bench"
    return Container("web", f"gunicorn {options} {module}:application", fill="mkdir /data/uploads")


class Album(App):
    @override
    def set_up(self) -> None:
        until("the tables", START_SECONDS, lambda: self.site.post("/set-up", b"", {}, 201))
        for number in range(FIRST_UPLOADS):
            self.write(f"first-{number}")

    @override
    def read(self) -> None:
        self.expect("/", f"The newest has {UPLOAD_BYTES} bytes")

    @override
    def write(self, id: str) -> None:
        self.site.post(f"/photos/{id}", os.urandom(UPLOAD_BYTES), {"Content-Type": "image/jpeg"}, 201)

    @override
    def has(self, ids: AbstractSet[str]) -> set[str]:
        return set(self.site.get("/intact").split()).intersection(ids)


class Sqlite(Album):
    name = "sqlite"
    containers = (web("album_sqlite"),)


class Compose(Album):
    name = "compose"
    containers = (
        Container(
            "postgres",
            "postgres -D /data/cluster -h * -k /tmp",
            fill="initdb --no-sync /data/cluster && echo 'host all all samenet trust' >>/data/cluster/pg_hba.conf",
        ),
        Container("redis", "sh /bench/redis.sh"),
        web("album_compose"),
    )


class Mongodb(Album):
    name = "mongodb"
    containers = (Container("mongodb", "mongod --dbpath=/data --bind_ip_all --quiet"), web("album_mongodb"))
