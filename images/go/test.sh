# shellcheck shell=bash
# Go apps. Sourced by images/test.sh.

test_go() {
    local -x PONTOON_PROGRAMS=./
    build go-1.27 "$examples/go-hello"
    [[ $output = *'Using Go 1.27.'[1-9]* ]] || fail "it should have a later patch than the first: $output"
    output_has 'Compiling example.com/go-hello'
    [ "$(names_in "$tree")" = "$(printf '%s\n' README.md bin go.mod pontoon.toml templates)" ] ||
        fail "the bundle should have the program, and the files beside its code: $(names_in "$tree")"
    serve go-1.27 bin/go-hello
    expect_status /up 200
    expect_status /nothing 404
    curl -s "$base/" | grep -q 'release <b>v7' || fail "go-hello does not say its release"
    stops_well
    pass "go: go-hello builds, serves and stops"

    source_with go.mod $'module example.com/shop\n\ngo 1.24\n\nrequire example.com/greet v1.0.0' \
        shop.go 'package shop' \
        cmd/api/main.go $'package main\n\nimport "example.com/greet"\n\nfunc main() { println(greet.Words) }' \
        cmd/job/main.go $'package main\n\n// int answer() { return 42; }\nimport "C"\n\nfunc main() { println(C.answer()) }' \
        vendor/modules.txt $'# example.com/greet v1.0.0\n## explicit; go 1.24\nexample.com/greet' \
        vendor/example.com/greet/greet.go $'package greet\n\nconst Words = "good day"'
    PONTOON_PROGRAMS=$'./cmd/api\n./cmd/job' build go-1.27 "$source"
    [ ! -e "$tree/vendor" ] || fail "vendor/ should not be in the bundle"
    [ "$(in_servo go-1.27 'api; bin/job')" = $'good day\n42' ] || fail "wrong words: $(in_servo go-1.27 'api; bin/job')"
    pass "go: programs of cmd/, vendor/ and C"

    source_with go.mod $'module example.com/shop\n\ngo 1.24' main.go $'package main\n\nfunc main() { nothing() }'
    build_fails go-1.27 "$source" 'go could not compile the app'
    output_has 'undefined: nothing'
    source_with go.mod 'module example.com/shop
goes 1.24' main.go 'package main'
    build_fails go-1.27 "$source" 'go cannot use go.mod'
    output_has 'unknown directive: goes'
}

test_go
test_own_steps_of go-1.27 'go build -o tea && ./tea' go.mod $'module tea\ngo 1.24' main.go $'package main\nfunc main() {}'
