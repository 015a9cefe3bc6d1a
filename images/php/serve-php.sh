#!/bin/bash
# Serves a PHP app on $PORT. Apache takes the requests and follows the app's .htaccess files; PHP-FPM runs as many PHP processes as
# the servo's memory allows, or $WEB_CONCURRENCY.
#
# usage: serve-php [ROOT]
# ROOT is the folder that URLs lead to, absolute or relative to /app. Without it: /app.
set -euo pipefail

die() { printf 'serve-php: %s\n' "$*" >&2; exit 1; }

# What one PHP process uses in a typical app, in MiB, with its share of the web server and the compiled code.
readonly process_mib=48

case ${1:-} in
    -*) die "it takes a folder, not the option $1: write settings of the web server into .htaccess, those of PHP into .user.ini" ;;
    /*) ROOT=$1 ;;
    *) ROOT=/app/${1:-} ;;
esac
[ -d "$ROOT" ] || die "there is no folder $ROOT"
ROOT=$(cd "$ROOT" && pwd -P)

# Without an index.php, the only script is the first page. A fallback that is missing would loop.
export INDEX='' FALLBACK=/index.php
if [ ! -e "$ROOT/index.php" ]; then
    FALLBACK=disabled
    scripts=("$ROOT"/*.php)
    if [[ ${#scripts[@]} = 1 && ${scripts[0]##*/} =~ ^[[:alnum:]._-]+$ ]]; then INDEX=${scripts[0]##*/}; fi
fi

# The limit of cgroup version 2 or 1; without one, the machine's memory.
limit=$(cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null | head -n 1) || true
processes=$(awk -v limit="$limit" -v each=$process_mib '/^MemTotal/ {
    mib = $2 / 1024
    if (limit + 0 > 0 && limit / 2^20 < mib) mib = limit / 2^20
    fit = int(mib / each)
    print (fit < 2 ? 2 : fit > 100 ? 100 : fit)
}' /proc/meminfo)

# shellcheck source=images/private-files.sh
. /pontoon/private-files.sh

RUN=$(mktemp -d)
PHP_PROCESSES=${WEB_CONCURRENCY:-$processes}
export ROOT RUN PHP_PROCESSES PORT=${PORT:-8080}

# Each in a session of its own, since a servo's SIGTERM goes to its whole process group and would cut requests off.
setsid php-fpm --nodaemonize --fpm-config /pontoon/php-fpm.conf &
fpm=$!
until [ -S "$RUN/php.sock" ]; do
    kill -0 "$fpm" 2>/dev/null || die "PHP-FPM did not start; its message is above"
    sleep 0.05
done
# At level `error`, it does not warn with each request of what it skips in .htaccess files.
setsid apache2 -DFOREGROUND -e error -f /pontoon/apache.conf &
apache=$!
echo "serving $ROOT on port $PORT with up to $PHP_PROCESSES PHP processes"

stopping=
# Apache closes its port and lets requests in flight end.
trap 'stopping=yes; kill -WINCH "$apache"' TERM INT
wait -n "$apache" "$fpm" || true
[ -n "$stopping" ] || die "Apache or PHP-FPM has exited; its last lines are above"
wait "$apache" || true
kill "$fpm"
wait "$fpm" || true
