"""The album with MongoDB."""

# Its libraries are only in the image.
# mypy: disable-error-code="import-not-found"

from collections.abc import Iterable

import album
from pymongo import MongoClient


class Mongodb:
    def __init__(self) -> None:
        # Without `journal`, a single server answers while the write is only in its memory, where no copy can see it.
        self.photos = MongoClient("mongodb", journal=True).album.photos

    def set_up(self) -> None:
        self.photos.create_index("name", unique=True)

    def add(self, name: str, digest: str) -> None:
        self.photos.insert_one({"name": name, "digest": digest})

    def newest(self) -> list[str]:
        return [photo["name"] for photo in self.photos.find().sort("_id", -1).limit(album.PAGE_ROWS)]

    def digests(self) -> Iterable[tuple[str, str]]:
        return [(photo["name"], photo["digest"]) for photo in self.photos.find()]


application = album.serve(Mongodb())
