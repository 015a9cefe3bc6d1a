# shellcheck shell=bash
# Rust apps. Sourced by images/test.sh. Needs crates.io.

test_rust() {
    local start=$SECONDS
    build rust-1.96 "$examples/rust-hello"
    pass "rust: a cold build compiles axum ($((SECONDS - start)) s)"
    serve rust-1.96 bin/rust-hello
    expect_status /up 200
    expect_status /nothing 404
    curl -s "$base/" | grep -q 'release v7' || fail "rust-hello does not say its release"
    stops_well
    pass "rust: rust-hello serves and stops"

    source_with Cargo.toml $'[workspace]\nmembers = ["api", "job"]\nresolver = "3"' \
        api/Cargo.toml $'[package]\nname = "api"\nedition = "2024"' api/src/main.rs 'fn main() { println!("good day") }' \
        job/Cargo.toml $'[package]\nname = "job"\nedition = "2024"' job/src/main.rs 'fn main() { println!("at work") }'
    build rust-1.96 "$source"
    [ "$(names_in "$tree/bin")" = $'api\njob' ] || fail "wrong programs: $(names_in "$tree/bin")"
    sed -i 's/good day/good night/' "$source/api/src/main.rs"
    find "$source" -exec touch -d 2020-01-01 {} +
    build rust-1.96 "$source"
    [ "$(in_servo rust-1.96 'target/release/api; job')" = $'good night\nat work' ] || fail "an old program is left"
    pass "rust: programs of a workspace, and a change with an old date"

    # Is killed once, as compilers are that need too much memory.
    source_with Cargo.toml $'[package]\nname = "shop"\nedition = "2024"' src/main.rs 'fn main() {}' \
        build.rs 'fn main() {
            if std::fs::File::create_new("/tmp/killed").is_ok() {
                std::process::Command::new("sh").args(["-c", "kill -9 $PPID"]).status().unwrap();
            }
        }'
    build rust-1.96 "$source"
    output_has 'Out of memory, continuing'
    pass "rust: a build that needs too much memory goes on with one compiler at a time"

    source_with Cargo.toml $'[package]\nname = "shop"' src/main.rs 'fn main() { nothing() }'
    build_fails rust-1.96 "$source" 'cargo could not compile the app'
    output_has 'cannot find function `nothing`'
    source_with Cargo.toml $'[package]\nname = "shop"' src/lib.rs ''
    build_fails rust-1.96 "$source" 'cargo built no program'
}

test_rust
test_own_steps_of rust-1.96 'cargo build --release && target/release/tea' Cargo.toml $'[package]\nname = "tea"\nedition = "2021"' src/main.rs 'fn main() {}'
