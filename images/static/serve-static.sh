#!/bin/sh
# Serves the files below ROOT on $PORT: index.html for directories, about.html for /about, no directory listings, no dot files but
# /.well-known/, and no private files. Missing paths get FALLBACK, without one 200.html, else 404.html with that status.
#
# usage: serve-static [ROOT [FALLBACK]]
# ROOT is absolute or relative to /app. Without it: /app if it has an index.html, else its public/, dist/ or build/ that has one.
set -eu

find_root() {
    for root in /app /app/public /app/dist /app/build; do
        if [ -f "$root/index.html" ]; then
            echo "$root"
            return
        fi
    done
    echo /app
}

case ${1:-} in
    '') root=$(find_root) ;;
    /*) root=$1 ;;
    *) root=/app/$1 ;;
esac
if ! [ -d "$root" ]; then
    echo "serve-static: the directory $root does not exist: set [static] root in pontoon.toml to a directory of the source" >&2
    exit 1
fi
root=$(cd "$root" && pwd -P)
fallback=${2:-}
# The name that static site generators give such a page.
[ -n "$fallback" ] || [ ! -f "$root/200.html" ] || fallback=200.html
port=${PORT:-8080}
cat >/tmp/server.conf <<CONF
listen $port;
root "$root";
set \$fallback "$fallback";
CONF
# shellcheck source=images/private-files.sh
. /pontoon/private-files.sh
cat >/tmp/private.conf <<CONF
location ~ "$DOWNLOADS" { try_files \$uri \$uri.html \$uri/ @missing; }
location ~ "$PRIVATE" { try_files /.none @missing; }
CONF
echo "serving $root on port $port"
exec nginx -c /pontoon/nginx.conf
