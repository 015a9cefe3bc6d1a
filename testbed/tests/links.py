"""An app for the links within a host. It serves HTTP on 8080 and lines on 7000, and is a client of `api`, driven by HTTP requests."""

import http.server
import socket
import socketserver
import threading
import time


class Lines(socketserver.StreamRequestHandler):
    """Answers each line with the client's address, after as many seconds as the line says."""

    def handle(self):
        for line in self.rfile:
            time.sleep(float(line))
            self.wfile.write(f"{self.client_address[0]}\n".encode())


def ask(connection, seconds="0"):
    connection.sendall(f"{seconds}\n".encode())
    return connection.recv(100).decode().strip() or "closed"


def connect():
    return socket.create_connection(("api", 7000), timeout=25)


class Client(http.server.BaseHTTPRequestHandler):
    """`/first/SECONDS` asks on the connection that was opened at the start, `/new/SECONDS` on a new one, and `/open` replaces the first."""

    def do_GET(self):
        global first
        try:
            match self.path.split("/")[1:]:
                case ["first", seconds]:
                    text = ask(first, seconds)
                case ["new", seconds]:
                    with connect() as connection:
                        text = ask(connection, seconds)
                case ["open"]:
                    first = connect()
                    text = ask(first)
                case _:
                    text = "up"
        except OSError as error:
            text = type(error).__name__
        self.send_response(200)
        self.end_headers()
        self.wfile.write(text.encode())


try:
    first = connect()
except socket.gaierror:
    # Without the link, this is `api` itself. It starts slowly, as databases do.
    time.sleep(1)
socketserver.ThreadingTCPServer.allow_reuse_address = True
threading.Thread(target=socketserver.ThreadingTCPServer(("", 7000), Lines).serve_forever).start()
http.server.ThreadingHTTPServer(("", 8080), Client).serve_forever()
