# shellcheck shell=sh
# Sourced by serve-static and serve-php. Sets two regular expressions: PRIVATE matches the paths of keys, dumps and
# database files, and DOWNLOADS those that $SERVE_DOWNLOADS lists. They have no backslashes, which servers unquote.

endings='aof|bak|db3?|duckdb|dump|env|jks|key|keystore|p12|pem|pfx|pgdump|ppk|rdb|sql|sqlite3?'
names='id_(dsa|ecdsa|ed25519|rsa)|(credentials|secrets)[.]json|service[-_]?account[^/]*[.]json|Staticfile[.]auth'
names="$names|(config|database|db|settings)[.]inc|(wp-)?config[.]php[.]txt|wp-config[.](old|orig|save|txt)"
names="$names|([^/]*[-_.])?backups?([-_.][0-9][-_.0-9T]*)?[.](7z|tar|tgz|zip)"
# What archivers, editors and people add to the name of a copy. Such a copy of a PHP file would be sent as text.
# The last alternative has ~ and the number sign, which delimits this expression in Apache's settings.
copy='([-_.](7z|backup|bak|bz2|gz|old|orig|save|swp|tar|tgz|tmp|xz|zip|zst)|[.][0-9]+|[^/0-9a-z])'
export PRIVATE="(?i)(([.]($endings)(-journal|-shm|-wal)?|/($names))$copy*|[.]php$copy+)\$"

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
