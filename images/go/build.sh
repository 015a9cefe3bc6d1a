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

programs_among() { go list -e -find -f '{{if eq .Name "main"}}{{.ImportPath}}{{end}}' "$@" 2>/dev/null; }

# Prints the programs to compile. The controller's source/go.rs follows the same rules when it chooses the one for `web`.
programs() {
    local -a packages
    local found
    read -ra packages < <(sed -n 's|^// +heroku install ||p' go.mod 2>/dev/null) || true
    if [ ${#packages[@]} -gt 0 ]; then
        programs_among "${packages[@]}"
        return
    fi
    found=$(programs_among . ./cmd/...) || true
    if [ -z "$found" ]; then
        # In any folder, of all modules if there is a go.work.
        mapfile -t packages < <(go list -m -f '{{.Dir}}/...')
        found=$(programs_among "${packages[@]}")
    fi
    echo "$found"
}

compile() {
    local -a programs
    mapfile -t programs < <(programs)
    [ -n "${programs[*]}" ] || fail "no folder has a program (package main)"

    step "Fetching modules"
    go list -deps -f '{{if and .CgoFiles (not .Standard)}}{{.ImportPath}}{{end}}' "${programs[@]}" 2>&1 >"$HOME/with-c" | indent ||
        fail "go could not find all packages; its message is above"
    # Linked statically, unless a package has parts in C.
    if [ ! -s "$HOME/with-c" ]; then export CGO_ENABLED=${CGO_ENABLED:-0}; fi

    step "Compiling ${programs[*]}"
    go build -o bin/ "${programs[@]}" 2>&1 | indent || fail "go could not compile the app; its message is above"
}

step "Go app"
run_hook pre_compile
# Fetches a newer Go, too, if go.mod asks for one.
go list -m 2>&1 >/dev/null | indent || fail "go cannot use go.mod or go.work; its message is above"
note "$(go env GOVERSION)"
run_command || compile
run_hook post_compile

# The programs need the files beside their code, but not the code.
find . -type f -name '*.go' -delete
[ ! -f vendor/modules.txt ] || rm -r vendor
step "Build done"
