# shellcheck shell=sh
# Sourced by serve-static and serve-php. Sets two regular expressions: PRIVATE matches the paths of keys, dumps and
# database files, and DOWNLOADS those that $SERVE_DOWNLOADS lists. They have no backslashes, which servers unquote.

endings='aof|bak|db3?|duckdb|dump|env|key|p12|pem|pfx|rdb|sql|sqlite3?'
names='id_(dsa|ecdsa|ed25519|rsa)|(credentials|secrets)[.]json|service[-_]?account[^/]*[.]json|Staticfile[.]auth'
export PRIVATE="(?i)([.]($endings)(-journal|-shm|-wal)?|/($names))([.](bz2|gz|old|tar|tgz|xz|zip|zst))*~?\$"

export DOWNLOADS='(?!)'
set -f
for path in ${SERVE_DOWNLOADS:-}; do
    case $path in
        [!/]* | *[!A-Za-z0-9._/-]*)
            echo "SERVE_DOWNLOADS has '$path'; list paths with only letters, digits and . _ - /, as in '/a.sql /files/'" >&2
            exit 1
            ;;
        */) ;;
        *) path=$path\$ ;;
    esac
    DOWNLOADS="$DOWNLOADS|^$(echo "$path" | sed 's/[.]/[.]/g')"
done
set +f
