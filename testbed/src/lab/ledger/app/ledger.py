"""Runs SQL for a test, with one database connection for each of the test's connections.

The first line names the variable with the database's URL. Each further line is a statement, which is committed at once. The answer
is a line of JSON: {"Ok": [the first column]}, or {"Err": "why"}, after which both connections are closed.
"""

import json
import os
from contextlib import closing, suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer

import psycopg2


class Session(StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # The test hangs up when an answer takes too long.
        with suppress(ConnectionError):
            if variable := self.rfile.readline().decode().strip():
                try:
                    self.relay(os.environ[variable])
                except (psycopg2.Error, KeyError) as error:
                    self.answer({"Err": str(error).strip()})

    def relay(self, url: str) -> None:
        with closing(psycopg2.connect(url)) as connection:
            connection.autocommit = True
            cursor = connection.cursor()
            for statement in self.rfile:
                cursor.execute(statement)
                self.answer({"Ok": [row[0] for row in cursor] if cursor.description else []})

    def answer(self, value: dict) -> None:
        self.wfile.write(json.dumps(value).encode() + b"\n")


class Server(ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 64


Server(("0.0.0.0", int(os.environ["PORT"])), Session).serve_forever()
