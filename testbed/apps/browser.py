"""Requests over HTTPS with a browser's headers and cookies. It runs no scripts, and only connects to loopback."""

import http.client
import re
import secrets
import socket
import ssl
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass, field
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import urlencode, urljoin

from testbed.differential.commands import Failure

# For a JVM's first request on a busy machine.
REQUEST_SECONDS = 30
MULTIPART = "multipart/form-data"


@dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes


@dataclass
class Form:
    action: str
    is_multipart: bool
    fields: dict[str, str] = field(default_factory=dict)

    def encode(self, text: str) -> tuple[str, bytes]:
        """The content type and the body."""
        fields = self.fields | {"text": text}
        if not self.is_multipart:
            return "application/x-www-form-urlencoded", urlencode(fields).encode()
        boundary = secrets.token_hex(16)
        part = '--{}\r\nContent-Disposition: form-data; name="{}"\r\n\r\n{}\r\n'
        body = "".join(part.format(boundary, name, value) for name, value in fields.items())
        return f"{MULTIPART}; boundary={boundary}", f"{body}--{boundary}--\r\n".encode()


class Page(HTMLParser):
    def __init__(self, response: Response) -> None:
        super().__init__()
        self.body = response.body
        self.form: Form | None = None
        # SvelteKit names its scripts in this header.
        self.assets: set[str] = set(re.findall(r"<(.+?)>", ",".join(response.headers.get_all("Link", []))))
        self.feed(response.body.decode(errors="replace"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: value or "" for name, value in attrs}
        match tag, values:
            case ("script" | "img", {"src": url}) | ("link", {"href": url}) if not url.startswith("data:"):
                self.assets.add(url)
            case "form", _:
                self.form = Form(values.get("action", ""), values.get("enctype") == MULTIPART)
            case "input", {"name": name} if self.form:
                self.form.fields[name] = values.get("value", "")


class Browser:
    def __init__(self, host: str, port: int, authority: Path) -> None:
        self.host, self.port, self.origin = host, port, f"https://{host}:{port}"
        self.tls = ssl.create_default_context(cafile=authority)
        self.cookies: dict[str, str] = {}

    def send(self, method: str, link: str, headers: Mapping[str, str], body: bytes | None = None) -> Response:
        url = urljoin(f"{self.origin}/", link)
        if not url.startswith(f"{self.origin}/"):
            raise Failure(f"the app leads from {self.origin} to {url}")
        usual = {"Accept": "text/html,*/*;q=0.8", "User-Agent": "Mozilla/5.0 (X11; Linux) Gecko/20100101 Firefox/140.0"}
        if cookies := list(self.cookies.values()):
            usual["Cookie"] = "; ".join(cookies)
        try:
            with closing(http.client.HTTPConnection(self.host, self.port)) as connection:
                plain = socket.create_connection(("127.0.0.1", self.port), REQUEST_SECONDS)
                connection.sock = self.tls.wrap_socket(plain, server_hostname=self.host)
                connection.request(method, url.removeprefix(self.origin), body, {**usual, **headers})
                answer = connection.getresponse()
                response = Response(answer.status, answer.headers, answer.read())
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"{method} {url} failed: {error!r}") from None
        for cookie in response.headers.get_all("Set-Cookie", []):
            self.cookies[cookie.partition("=")[0]] = cookie.partition(";")[0]
        return response

    def get(self, link: str, **headers: str) -> Response:
        response = self.send("GET", link, headers)
        if response.status != 200:
            raise Failure(f"GET {link} answered {response.status}: {response.body[:200]!r}")
        return response

    def page(self) -> Page:
        return Page(self.get("/"))

    def asset(self, link: str) -> bytes:
        response = self.get(link, Accept="*/*")
        found = response.headers.get_content_type()
        wanted = {".js": "javascript", ".css": "text/css"}.get(Path(link.partition("?")[0]).suffix, "")
        if found == "text/html" or wanted not in found:
            raise Failure(f"{link} has the type {found}")
        return response.body

    def submit(self, form: Form, text: str) -> Response:
        """Returns the page that the form redirects to."""
        kind, body = form.encode(text)
        headers = {"Content-Type": kind, "Origin": self.origin, "Referer": f"{self.origin}/"}
        headers |= {"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Mode": "navigate"}
        response = self.send("POST", form.action, headers, body)
        if response.status not in (302, 303):
            raise Failure(f"the form answered {response.status} instead of a redirect: {response.body[:200]!r}")
        return self.get(response.headers["Location"])
