"""The album with PostgreSQL and Redis. Each photo is in both."""

# Its libraries are only in the image.
# mypy: disable-error-code="import-not-found"

import threading
from collections.abc import Iterable
from functools import cache

import album
import psycopg
from redis import Redis


@cache
def connection_of(_thread: int) -> psycopg.Connection:
    return psycopg.connect(host="postgres", dbname="postgres", autocommit=True, connect_timeout=10)


def execute(statement: str, *values: object) -> psycopg.Cursor:
    return connection_of(threading.get_ident()).execute(statement, values)


class PostgresAndRedis:
    def __init__(self) -> None:
        self.redis = Redis("redis", decode_responses=True)

    def set_up(self) -> None:
        self.redis.ping()
        execute("CREATE TABLE photos (id bigserial PRIMARY KEY, name text UNIQUE, digest text)")

    def add(self, name: str, digest: str) -> None:
        self.redis.hset("digests", name, digest)
        execute("INSERT INTO photos (name, digest) VALUES (%s, %s)", name, digest)

    def newest(self) -> list[str]:
        names = [name for (name,) in execute("SELECT name FROM photos ORDER BY id DESC LIMIT %s", album.PAGE_ROWS)]
        return [name for name, digest in zip(names, self.redis.hmget("digests", names), strict=True) if digest]

    def digests(self) -> Iterable[tuple[str, str]]:
        return set(execute("SELECT name, digest FROM photos")).intersection(self.redis.hgetall("digests").items())


application = album.serve(PostgresAndRedis())
