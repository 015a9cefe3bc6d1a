"""An app for the tests of services: /NUMBER stores a number in PostgreSQL, and /all lists the stored ones."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2


def answer(path: str) -> str:
    if path == "/":
        return "up"
    connection = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=15)
    try:
        with connection, connection.cursor() as cursor:
            if path == "/all":
                cursor.execute("SELECT number FROM ledger")
                return " ".join(str(number) for (number,) in cursor)
            cursor.execute("INSERT INTO ledger VALUES (%s)", [int(path[1:])])
        return "stored"
    finally:
        connection.close()


class Ledger(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            status, text = 200, answer(self.path)
        except psycopg2.Error as error:
            status, text = 500, str(error)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())


ThreadingHTTPServer(("0.0.0.0", int(os.environ["PORT"])), Ledger).serve_forever()
