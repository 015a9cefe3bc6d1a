#!/usr/bin/env bash
# Makes the images of versions that `images/runtimes` need not list, in both ways: first while a registry on loopback
# lacks the makers' image, and then from an image there that has the same files in the makers' place.
#
# usage: hack/test-toolchains.sh [RUNTIME]...     of node-25, go-1.25, java-11 and dotnet-9.0; by default all
set -euo pipefail
cd "$(dirname "$0")/.."
program=$(python3 -Bc 'from testbed.differential import tools; print(tools.registry())' | tail -n 1)

work=$(mktemp -d)
port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
readonly work registry=127.0.0.1:$port
export PONTOON_IMAGE_REGISTRY=$registry PONTOON_DOTNET_REGISTRY=$registry
echo "{version: 0.1, storage: {filesystem: {rootdirectory: $work}}, http: {addr: '$registry'}}" >"$work/config.yml"
"$program" serve "$work/config.yml" >"$work/registry.log" 2>&1 &
server=$!
trap 'kill $server; rm -rf "$work"' EXIT

fail() { echo "FAILED $*" >&2; exit 1; }

forget() { docker image rm "pontoon/"{build,run}"-$1:1" "${@:2}" >/dev/null 2>&1 || true; } # RUNTIME [IMAGE]...

# Builds an empty app, of which only the line about the toolchain counts.
expect_origin() { # RUNTIME ORIGIN
    local said
    images/build.sh --runtime "$1" >"$work/log" 2>&1 || fail "$1: $(tail "$work/log")"
    said=$(docker run --rm --env PONTOON_COMMAND=true --env PONTOON_VARIABLES= --env PONTOON_INSTALLER=none \
        "pontoon/build-$1:1" sh -c 'echo module app >go.mod && /pontoon/build' 2>&1) || fail "$1: $said"
    [[ $said = *"Using "*" ${1#*-}."*" from $2"* ]] || fail "$1 should be from $2: $said"
    echo "ok     $1 from $2"
}

both_ways() { # RUNTIME FALLBACK FOLDER MAKERS_FOLDER IMAGE...
    local image
    local -a images=("${@:5}")
    images=("${images[@]/#/$registry/}")
    forget "$1"
    expect_origin "$1" "$2"
    for image in "${images[@]}"; do
        printf 'FROM scratch\nCOPY --from=%s %s %s\n' "pontoon/build-$1:1" "$3" "$4" | docker build -qt "$image" -
        docker push --quiet "$image"
    done >/dev/null
    forget "$1" "${images[@]}"
    expect_origin "$1" "${images[0]}"
    forget "$1" "${images[@]}"
}

[ $# -gt 0 ] || set -- node-25 go-1.25 java-11 dotnet-9.0
for runtime; do
    case $runtime in
        node-25) both_ways node-25 conda-forge /opt/node /usr/local node:25-slim ;;
        go-1.25) both_ways go-1.25 "Go's module proxy" /opt/go /usr/local/go golang:1.25-alpine ;;
        java-11) both_ways java-11 conda-forge /opt/jdk /opt/java/openjdk eclipse-temurin:11-{jdk,jre} ;;
        dotnet-9.0) both_ways dotnet-9.0 conda-forge /opt/dotnet /usr/share/dotnet dotnet/{sdk,aspnet}:9.0 ;;
        *) fail "there is no test for $runtime" ;;
    esac
done
if images/build.sh --runtime node-99 >"$work/log" 2>&1; then fail "a version that nobody has was made"; fi
grep -q 'nodejs=99' "$work/log" || fail "the error should name the version: $(tail "$work/log")"
echo "ok     a version that nobody has is refused"
