"""WordPress with its code in a volume, and MariaDB. A read is a post, and a write is a comment on another one."""

from collections.abc import Set as AbstractSet
from typing import override
from urllib.parse import urlencode

from testbed.differential.commands import until

from .base import START_SECONDS, App, Container

# As install.php makes them.
READ_POST, COMMENTED_POST = 1, 100
FILL = """
cp -rL /usr/share/wordpress/. /data
cp -rL /var/lib/wordpress/wp-content/. /data/wp-content
mkdir -p /data/wp-content/mu-plugins
cd /bench/wordpress
cp wp-config.php install.php comments.php /data
cp bench.php /data/wp-content/mu-plugins
"""
MARIADB = "--no-defaults --datadir=/data"


class Wordpress(App):
    name = "wordpress"
    containers = (
        Container(
            "mariadb",
            f"mariadbd {MARIADB} --socket=/tmp/mariadb.sock --pid-file=/tmp/mariadb.pid --skip-name-resolve"
            " --init-file=/bench/wordpress/database.sql",
            fill=f"mariadb-install-db {MARIADB} --skip-test-db",
        ),
        Container("web", "apache2 -f /bench/wordpress/apache.conf -DFOREGROUND", fill=FILL),
    )
    short_seconds = 2.0

    @override
    def set_up(self) -> None:
        until("the installation", START_SECONDS, lambda: self.site.get("/install.php"))

    @override
    def read(self) -> None:
        self.expect(f"/?p={READ_POST}", "Welcome to WordPress")

    @override
    def write(self, id: str) -> None:
        form = {"comment_post_ID": COMMENTED_POST, "author": "Ann", "email": "ann@example.org", "comment": id}
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        self.site.post("/wp-comments-post.php", urlencode(form).encode(), headers, 302)

    @override
    def has(self, ids: AbstractSet[str]) -> set[str]:
        return set(self.site.get("/comments.php").split()).intersection(ids)
