"""The apps. What runs in their containers is in the folder `files`."""

from .albums import Compose, Mongodb, Sqlite
from .base import App
from .gitea import Gitea
from .wordpress import Wordpress

APPS: dict[str, type[App]] = {app.name: app for app in (Sqlite, Wordpress, Gitea, Compose, Mongodb)}
