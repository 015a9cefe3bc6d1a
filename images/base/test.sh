# shellcheck shell=bash
# Procfile apps. Sourced by images/test.sh.

test_procfile() {
    build base "$examples/procfile-hello"
    output_has 'Nothing to build'
    serve base 'perl server.pl'
    expect_status /up 200
    expect_status /nothing 404
    curl -s "$base/" | grep -q 'release v7' || fail "procfile-hello does not say its release"
    stops_well
    pass "procfile: procfile-hello serves and stops"

    source_with bin/build '#!/bin/sh
echo making; echo made > made'
    build_fails base "$source" 'bin/build is not executable'
    chmod +x "$source/bin/build"
    build base "$source"
    output_has '       making'
    [ "$(cat "$tree/made")" = made ] || fail "bin/build did not run"
    printf 'exit 3\n' >>"$source/bin/build"
    build_fails base "$source" 'bin/build failed'
}

test_procfile
test_own_steps_of base true bin/build 'exit 1'
