#!/usr/bin/env bash
# Checks the images as the agent uses them: not as root, without capabilities, without new privileges.
# Makes them first. Needs Docker and, for pip, the network; installs nothing.
#
# usage: test.sh [FOLDER]...     only the runtimes of these folders; without them, what new apps get most often
#        test.sh --list-others   prints the folders that are only tested when they are named
set -euo pipefail
export LC_ALL=C PONTOON_VARIABLES=

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
examples=$here/../examples
readonly docker=${DOCKER:-docker}
readonly user=10001
ca=$(readlink -f /etc/ssl/certs/ca-certificates.crt)
work=$(mktemp -d)
readonly here examples ca
declare -a containers=()

finish() {
    [ ${#containers[@]} -eq 0 ] || "$docker" rm --force --volumes "${containers[@]}" >/dev/null
    rm -rf "$work"
}
trap finish EXIT

fail() { printf 'FAILED %s\n' "$*" >&2; exit 1; }
pass() { printf 'ok     %s\n' "$*"; }

# What every container of ours gets.
confined=(--user "$user:$user" --cap-drop ALL --security-opt no-new-privileges --pids-limit 256 --memory 512m)

# Makes the images of a runtime with extra Debian packages; $runtime is their name.
runtime_with() { # RUNTIME PACKAGE...
    local IFS=,
    "$here/build.sh" --runtime "$*"
    runtime=$1-$(printf %s "$*" | sha256sum | cut -c1-12)
}

# Runs /pontoon/build over a source directory, with the plan in the variables PONTOON_*. Its result is in $tree, its output in $output.
try_build() { # RUNTIME SOURCE
    local name
    local -a options=(-v "$work/tree:/app")
    tree=$work/tree
    rm -rf "$work/release" "$work/previous"
    install -d -o $user -g $user "$work"/{cache,release,workspace,previous}
    [ ! -f "$tree/.pontoon/assets" ] || tar -cC "$tree" -T "$tree/.pontoon/assets" | tar -xC "$work/previous"
    rm -rf "$tree"
    cp -R "$2" "$tree"
    chown -R "$user:$user" "$tree"
    [ -z "${PONTOON_PACKAGES-}" ] || options=(-v "$tree:/tmp/app" -v "$work/workspace:/app" -e PONTOON_LAYERS=1)
    # As the plan does for most sources.
    if [ -z "${PONTOON_INSTALLER-}" ]; then
        local installer=none
        for name in requirements.txt:pip composer.json:composer Gemfile:bundler; do
            [ ! -f "$2/${name%:*}" ] || installer=${name#*:}
        done
        options+=(-e "PONTOON_INSTALLER=$installer")
    fi
    for name in "${!PONTOON_@}"; do options+=(-e "$name"); done
    # With the memory and the cores that the agent gives a build.
    output=$("$docker" run --rm "${confined[@]}" --memory 1g --memory-swap 1g --cpus 2 "${options[@]}" -v "$work/cache:/cache" \
        -v "$work/release:/tmp/release" -v "$work/previous:/tmp/previous" -v "$ca:/etc/ssl/certs/ca-certificates.crt:ro" \
        -e SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt -e PIP_CERT=/etc/ssl/certs/ca-certificates.crt \
        -e REQUESTS_CA_BUNDLE=/etc/ssl/certs/ca-certificates.crt -e NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt \
        -e GREETING "pontoon/build-$1:1" /pontoon/build 2>&1) || return
    [ -f "$work/release/app.tar" ] || return 0
    find "$tree" -mindepth 1 -delete
    for name in $(layers) /release/app.tar; do tar -xf "$work$name" -C "$tree"; done
}

layers() { find "$work/release" -name 'layer-*' -printf '%l\n' | sort; }

build() { try_build "$@" || fail "$1: the build of $2: $output"; }

build_fails() { # RUNTIME SOURCE LAST_LINE
    if try_build "$1" "$2"; then fail "the build of $2 should have failed: $output"; fi
    [[ $(tail -n 1 <<<"$output") == *"$3"* ]] || fail "the last line should say '$3': $output"
    pass "$1: a failing build ends with: $(tail -n 1 <<<"$output")"
}

output_has() { [[ $output == *"$1"* ]] || fail "'$1' is missing in: $output"; }

# Starts a command over $tree; $base is its address when it answers.
serve() { # RUNTIME COMMAND
    container=$("$docker" run --detach "${confined[@]}" -v "$tree:/app" -p 127.0.0.1:0:8080 -e PONTOON_RELEASE=v7 \
        -e SERVE_DOWNLOADS "pontoon/run-$1:1" /bin/bash -c "exec $2")
    containers+=("$container")
    base=http://$("$docker" port "$container" 8080/tcp | head -n 1)
    local deadline=$((SECONDS + 120))
    until curl -s -o /dev/null "$base/"; do
        [ $SECONDS -lt $deadline ] || fail "'$2' does not answer: $("$docker" logs "$container" 2>&1 | tail -n 20)"
        sleep 0.05
    done
}

# The web server of this runtime keeps keys, dumps and databases of $tree to itself, unless they are listed.
refuses_private_files() { # RUNTIME COMMAND
    local path private=(backup.sql old/Shop.SQL.gz server.key privkey.pem id_rsa a.sqlite3 store/a.db store/a.db-wal axsql.sql)
    private+=(tls.pem dump.sql.tar.gz x.sql~ service-account.json dump.sql.1 a.sql.orig a.pgdump a.ppk a.jks)
    private+=(wp-config.php~ wp-config.php.save config.inc backup.tar.gz backup-2027-01-06.zip)
    private+=(wp-config.php.txt wp-config.php_bak wp-config.old site-backup.zip)
    local public=(backup-tool-1.2.tar.gz cert.crt sql.txt a.sql files/a.db)
    for path in "${private[@]}" "${public[@]}"; do printf content | install -D -m 0644 /dev/stdin "$tree/$path"; done
    SERVE_DOWNLOADS='/a.sql /files/' serve "$1" "$2"
    for path in "${private[@]}" backup.sq%6c store/a.db/x files/../backup.sql files/%2e%2e/backup.sql; do
        [ "$(curl -s --path-as-is "$base/$path")" != content ] || fail "/$path is served"
    done
    for path in "${public[@]}"; do [ "$(curl -s "$base/$path")" = content ] || fail "/$path is not served"; done
    serve "$1" "$2"
    [ "$(curl -s "$base/a.sql")" != content ] || fail "/a.sql is served by default"
    pass "$1: keys, dumps and databases are only served if they are listed"
}

# What a command prints in a servo over $tree.
in_servo() { # RUNTIME COMMAND
    "$docker" run --rm "${confined[@]}" -v "$tree:/app" "pontoon/run-$1:1" /bin/bash -c "$2" 2>&1
}

# As `serve`, but signals go to the whole process group, as the agent's init sends them.
serve_in_group() { serve "$1" "bash -c 'set -m; $2 & trap \"kill -- -\$!\" TERM; wait; wait \$!'"; }

stops_well() { # [CODE]
    "$docker" stop --time 20 "$container" >/dev/null
    local code
    code=$("$docker" inspect --format '{{.State.ExitCode}}' "$container")
    [ "$code" = "${1:-0}" ] || fail "SIGTERM should have ended it with ${1:-0}, not $code: $("$docker" logs "$container" 2>&1 | tail)"
}

# Stops it while it works on a request, which must still be answered.
stops_well_during() { # PATH ANSWER [CODE]
    curl -sv "$base$1" >"$work/slow" 2>"$work/slow.log" &
    local slow=$!
    until grep -q '^> GET' "$work/slow.log"; do kill -0 "$slow" || fail "$(cat "$work/slow.log")"; done
    stops_well "${@:3}"
    wait "$slow" || fail "a request in flight was cut off by SIGTERM"
    grep -q "$2" "$work/slow" || fail "a request in flight got: $(cat "$work/slow")"
}

names_in() { find "$1" -mindepth 1 -maxdepth 1 -printf '%f\n' | sort; }

status() { curl -s -o /dev/null -w '%{http_code}' --path-as-is "$base$1"; }
expect_status() { # PATH STATUS
    local got
    got=$(status "$1")
    [ "$got" = "$2" ] || fail "$1 should answer $2, not $got"
}

# The contents of files, given as PATH CONTENT pairs, in a new directory named by $source.
source_with() {
    source=$work/source
    rm -rf "$source"
    mkdir "$source"
    while [ $# -gt 0 ]; do
        mkdir -p "$(dirname "$source/$1")"
        printf '%s\n' "$2" >"$source/$1"
        shift 2
    done
}

test_build_script() {
    local lines
    lines=$("$here/build.sh" "${runtimes[@]}")
    [[ $lines = "images are ready: "* ]] || fail "nothing should be made twice: $lines"
    if "$here/build.sh" --runtime cobol 2>"$work/err"; then fail "an unknown runtime should be refused"; fi
    grep -q "unknown runtime 'cobol'" "$work/err" || fail "$(cat "$work/err")"
    pass "build.sh makes nothing twice and refuses an unknown runtime"
}

# Every runtime runs them, in this order. The arguments are the files of an app, as for source_with.
test_own_steps_of() { # RUNTIME COMMAND [PATH CONTENT]...
    source_with bin/pre_compile 'echo pre >order' bin/post_compile 'echo post >>order' "${@:3}"
    PONTOON_HOOKS=1 PONTOON_COMMAND="$2 && echo command >>order" build "$1" "$source"
    [ "$(paste -s "$tree/order")" = $'pre\tcommand\tpost' ] || fail "$1: $(cat "$tree/order") $output"
    pass "$1: the hooks and the build command run"
}

test_users() {
    local image
    for image in $("$docker" image ls --format '{{.Repository}}' 'pontoon/*-*' | grep -E '^pontoon/(run|build)-'); do
        # shellcheck disable=SC2016 # $HOME is the container's
        [ "$("$docker" run --rm "$image:1" sh -c 'id -u; id -g; echo $HOME; pwd; stat -c %u /app')" = \
            "$(printf '%s\n' 10001 10001 /app /app 10001)" ] || fail "$image: wrong user or directory"
    done
    pass "every image: user 10001, home and working directory /app"
}

# The runtimes that new apps get, and Python 3.11, for which packages of older apps were written.
readonly -a usual=(base python node static)
if [ "${1:-}" = --list-others ]; then
    for file in "$here"/*/test.sh; do
        folder=$(basename "$(dirname "$file")")
        [[ " ${usual[*]} " == *" $folder "* ]] || echo "$folder"
    done
    exit 0
fi
folders=("$@")
[ $# -gt 0 ] || folders=("${usual[@]}")
declare -a runtimes=()
for folder in "${folders[@]}"; do
    language=${folder/#base/procfile}
    runtimes+=(--runtime "$(awk -v language="$language" '$2 == language { print $1; exit }' "$here/runtimes")")
    [ "$folder" != python ] || runtimes+=(--runtime python)
done
"$here/build.sh" "${runtimes[@]}"
test_build_script
test_users

test_folder() ( # FOLDER
    work=$(mktemp -d)
    trap finish EXIT
    # shellcheck source=/dev/null
    . "$here/$1/test.sh"
)

# All at the same time, as they mostly wait for containers and the network.
declare -A running=()
for folder in "${folders[@]}"; do
    test_folder "$folder" >"$work/$folder.log" 2>&1 &
    running[$folder]=$!
done
failed=
for folder in "${folders[@]}"; do
    wait "${running[$folder]}" || failed+=" $folder"
    cat "$work/$folder.log"
done
[ -z "$failed" ] || fail "the images of$failed"
printf '%s checks passed\n' "$(cat "$work"/*.log | grep -c '^ok')"
