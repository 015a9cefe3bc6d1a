#!/bin/bash
# Compiles the programs of a Go app into bin/.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

GOMODCACHE=$(cache_folder go-modules)
GOCACHE=$(cache_folder go-build)
export GOMODCACHE GOCACHE
# The app's own GOFLAGS come later and win.
export GOFLAGS="-ldflags=-s ${GOFLAGS:-}"
# Two compilers at a time, which collect garbage early enough to fit into the memory of a build.
export GOMAXPROCS=2 GOMEMLIMIT=$(($(build_memory) * 2 / 5))MiB

compile() {
    local -a programs
    [ -n "${PONTOON_PROGRAMS-}" ] || fail "no folder has a program (package main)"
    mapfile -t programs <<<"$PONTOON_PROGRAMS"
    # A pattern also matches libraries, and build constraints may leave a folder without a program.
    go list -e -find -f '{{if eq .Name "main"}}{{.ImportPath}}{{end}}' "${programs[@]}" \
        2>&1 >"$HOME/programs" | indent || fail "go could not find the programs; its message is above"
    [ ! -s "$HOME/programs" ] || mapfile -t programs <"$HOME/programs"

    step "Fetching modules"
    go list -deps -f '{{if and .CgoFiles (not .Standard)}}{{.ImportPath}}{{end}}' "${programs[@]}" 2>&1 >"$HOME/with-c" | indent ||
        fail "go could not find all packages; its message is above"
    # Linked statically, unless a package has parts in C.
    if [ ! -s "$HOME/with-c" ]; then export CGO_ENABLED=${CGO_ENABLED:-0}; fi

    step "Compiling ${programs[*]}"
    go build -o bin/ "${programs[@]}" 2>&1 | indent || fail "go could not compile the app; its message is above"
}

run_hook pre_compile
build_front_end
keep_previous_assets
# Fetches a newer Go, too, if go.mod asks for one.
go list -m 2>&1 >/dev/null | indent || fail "go cannot use go.mod or go.work; its message is above"
root=$(go env GOROOT)
[ "$root" = /opt/go ] || root=
use_toolchain Go "$(go env GOVERSION | cut -c3-)" "$root"
run_command || compile
run_hook post_compile

# The programs need the files beside their code, but not the code.
find . -name node_modules -prune -o -type f -name '*.go' -exec rm {} +
[ ! -f vendor/modules.txt ] || rm -r vendor
finish
