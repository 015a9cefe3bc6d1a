"""Keeps keys as files and as rows. /files and /rows list them, and /files/KEY and /rows/KEY add one first.

/reach/IP:PORT/… lists the addresses that accept its connections. Its release command adds the row migration-VERSION.
"""

import os
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2

VERSION = Path("version").read_text()


def files(*keys: str) -> list[str]:
    for key in keys:
        Path("/data", key).touch()
    folder = os.open("/data", os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)
    return os.listdir("/data")


def rows(*keys: str) -> list[str]:
    with closing(psycopg2.connect(os.environ["DATABASE_URL"])) as connection, connection:
        cursor = connection.cursor()
        cursor.execute("CREATE TABLE IF NOT EXISTS keys (key text)")
        cursor.executemany("INSERT INTO keys VALUES (%s)", [(key,) for key in keys])
        cursor.execute("TABLE keys")
        return [row[0] for row in cursor]


def accepts(address: str) -> bool:
    ip, port = address.split(":")
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((ip, int(port))) == 0


def reach(*addresses: str) -> list[str]:
    with ThreadPoolExecutor(len(addresses)) as pool:
        return [address for address, is_open in zip(addresses, pool.map(accepts, addresses), strict=True) if is_open]


ACTIONS = {"": lambda: [VERSION], "files": files, "rows": rows, "reach": reach}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        _, action, *arguments = self.path.split("/")
        if action not in ACTIONS:
            self.send_error(404)
            return
        body = " ".join(ACTIONS[action](*arguments)).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if sys.argv[1:] == ["migrate"]:
    rows(f"migration-{VERSION}")
else:
    ThreadingHTTPServer(("0.0.0.0", int(os.environ["PORT"])), Handler).serve_forever()
