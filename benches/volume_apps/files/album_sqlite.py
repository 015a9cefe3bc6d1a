"""The album on Django, with SQLite."""

# Its libraries are only in the image.
# mypy: disable-error-code="import-not-found, misc"

from collections.abc import Iterable

import album
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, models
from django.http import HttpRequest, HttpResponse
from django.urls import path

settings.configure(
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="only-for-the-bench",
    MIDDLEWARE=["django.middleware.security.SecurityMiddleware", "django.middleware.common.CommonMiddleware"],
    LOGGING={"version": 1, "handlers": {"log": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["log"]}},
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.sqlite3",
            "NAME": "/data/album.sqlite3",
            # By default each request closes its connection, and the last one to close syncs and deletes the WAL.
            "CONN_MAX_AGE": None,
            "OPTIONS": {
                "init_command": "PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL",
                "transaction_mode": "IMMEDIATE",
                "timeout": 20,
            },
        }
    },
)
application = get_wsgi_application()


class Photo(models.Model):
    name = models.CharField(max_length=64, unique=True)
    digest = models.CharField(max_length=64)

    class Meta:
        app_label = "album"


class Sqlite:
    def set_up(self) -> None:
        with connection.schema_editor() as editor:
            editor.create_model(Photo)

    def add(self, name: str, digest: str) -> None:
        Photo.objects.create(name=name, digest=digest)

    def newest(self) -> list[str]:
        return [photo.name for photo in Photo.objects.order_by("-id")[: album.PAGE_ROWS]]

    def digests(self) -> Iterable[tuple[str, str]]:
        return list(Photo.objects.values_list("name", "digest"))


def set_up(_: HttpRequest) -> HttpResponse:
    Sqlite().set_up()
    return HttpResponse(status=201)


def add(request: HttpRequest, name: str) -> HttpResponse:
    album.add(Sqlite(), name, request.body)
    return HttpResponse(status=201)


urlpatterns = [
    path("", lambda _: HttpResponse(album.page(Sqlite()))),
    path("intact", lambda _: HttpResponse(album.intact(Sqlite()))),
    path("set-up", set_up),
    path("photos/<slug:name>", add),
]
