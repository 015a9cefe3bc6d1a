"""How clients reach a running app."""

import threading
from collections.abc import Mapping
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from testbed.differential.commands import Failure

# Far above any request's time on a busy machine.
REQUEST_SECONDS = 30.0
# Connections are kept, as the balancer does. Renewing them now and then spreads them over an app's workers.
REQUESTS_PER_CONNECTION = 100


class Kept(threading.local):
    connection: HTTPConnection | None = None
    requests = 0


@dataclass
class Site:
    port: int
    folder: Path
    """For the clients' own files."""
    seconds: float = REQUEST_SECONDS
    """How long a client waits for an answer."""
    address: str = "127.0.0.1"
    name: str = "localhost"
    """The host name in its requests."""

    def __post_init__(self) -> None:
        self._kept = Kept()

    @property
    def headers(self) -> dict[str, str]:
        """With the second, a balancer that has a certificate sends no redirect."""
        return {"Host": self.name, "X-Forwarded-Proto": "https"}

    def get(self, path: str) -> str:
        return self._request("GET", path, None, {}, 200)

    def post(self, path: str, body: bytes, headers: Mapping[str, str], status: int) -> None:
        self._request("POST", path, body, headers, status)

    def hang_up(self) -> None:
        """Closes this thread's connection."""
        if self._kept.connection:
            self._kept.connection.close()
        self._kept.connection, self._kept.requests = None, 0

    def _request(self, method: str, path: str, body: bytes | None, headers: Mapping[str, str], status: int) -> str:
        if self._kept.requests >= REQUESTS_PER_CONNECTION:
            self.hang_up()
        connection = self._kept.connection or HTTPConnection(self.address, self.port, timeout=self.seconds)
        self._kept.connection = connection
        self._kept.requests += 1
        try:
            connection.request(method, path, body, {**self.headers, **headers})
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, HTTPException) as error:
            self.hang_up()
            raise Failure(f"{method} {path} got no answer: {error!r}") from None
        if response.status != status:
            raise Failure(f"{method} {path} answered {response.status} instead of {status}: {text[-500:]}")
        return text
