#!/usr/bin/env bash
# What takes too long for every change (`make test-slow`): the jobs listed below, and the long tests, which are those that the
# default filter in .config/nextest.toml leaves out.
#
# usage: hack/test-slow.sh                   everything, with many rounds of each test
#        hack/test-slow.sh SLICE             one job and a share of the long tests, with few rounds
#        hack/test-slow.sh --images SLICE    only the slice's job, if it tests images; these jobs need nothing compiled
#        hack/test-slow.sh --job JOB…        one job with its arguments, with few rounds
#        hack/test-slow.sh --list            the slices with their jobs, one per line
#        hack/test-slow.sh --filter          all that the slices run, as a filter for nextest
#
# IMAGES_TESTED=1 leaves out the jobs that test images.
set -euo pipefail
cd "$(dirname "$0")/.."

# Each job is a function below and has a slice of its own. The slices of short jobs share the long tests between them.
other_languages=$(images/test.sh --list-others)
short_jobs=(documentation second_engine registry rented_machine client_alone package images)
for language in $other_languages; do short_jobs+=("images $language"); done
long_jobs=(upgrades ansible_role install_machines rescue "released 0.2" "released 0.3" windows_client tutorial)
long_jobs+=("released 1.0" "released_data 0_[12]" "released_data (0_3|1_0)")
long_jobs+=("scenarios one_server" "scenarios two_servers_and_a_home" "scenarios three_sites")
# The tests in the lab take minutes each, so a slice has only about two of them.
readonly lab_shares=16
for share in $(seq $lab_shares); do long_jobs+=("lab $share"); done
readonly -a short_jobs long_jobs all_jobs=("${short_jobs[@]}" "${long_jobs[@]}")

# Simulated clusters per share.
readonly seeds=10
# They need a second binary, so they are a job.
readonly upgrade_tests='test(/^upgrade::/)'
readonly released_tests='test(/^(nat::a_released|released::)/)'
readonly in_lab='(kind(test) & package(pontoon-testbed) & test(/^(disaster|drill|lab|names|nat|older_disks|released|replica|replication|scenarios|torture)::/))'
readonly scenario_tests="($in_lab & test(/^scenarios::/))"
readonly lab_tests="($in_lab - default() - $released_tests - $scenario_tests)"
readonly long_tests="((not default()) - $upgrade_tests - $in_lab)"
slice=
failed=()

nextest() { # ARGUMENTS…
    cargo nextest run --locked --workspace "$@"
}

slow_tests() { # FILTER [ARGUMENT]…
    nextest --profile slow --ignore-default-filter -E "$@"
}

# ---- jobs --------------------------------------------------------------------------------------------------------

documentation() { make rustdoc book; }

second_engine() { hack/test-engines.sh; }

registry() {
    local status=0
    hack/test-registry.py "${CARGO_TARGET_DIR:-target}/debug/pontoon" || status=1
    hack/test-toolchains.sh ${slice:+node-25} && return $status
}

rented_machine() { hack/test-pool.sh; }

# The client for machines without the server's parts.
client_alone() {
    local client=(--locked -p pontoon-cli --no-default-features) line said status=0
    cargo clippy "${client[@]}" -- -D warnings && cargo build "${client[@]}" || return
    for line in dev 'agent --config a.toml' 'controller --config c.toml' 'controller --config c.toml remove a' \
        'controller init --name a' 'controller admin-token' 'balancer --config b.toml' 'balancer join a' \
        'backup restore a' 'restore a' setup 'image build' 'images build --force'; do
        # shellcheck disable=SC2086 # a line has several words
        said=$(cargo run --quiet "${client[@]}" -- $line 2>&1) && status=1
        [[ $said = *'only the client'* ]] || { echo "pontoon $line: $said"; status=1; }
    done
    # The client has taken the place of the whole binary.
    make program && return $status
}

package() {
    cargo build --locked --workspace --bin pontoon --example package-files && packaging/test.sh && packaging/test-release.sh
}

# Without a language, those that new apps get most often.
images() { # [LANGUAGE]
    if [ -n "${IMAGES_TESTED:-}" ]; then echo "the images were tested earlier in this run"; else images/test.sh "$@"; fi
}

upgrades() {
    make next-level && make program && slow_tests "$upgrade_tests"
}

ansible_role() {
    if [ -n "$slice" ]; then hack/test-ansible.sh; else hack/test-ansible.sh --all; fi
}

install_machines() {
    if [ -n "$slice" ]; then hack/test-install.sh; else hack/test-install.sh --all; fi
}

rescue() {
    if [ -n "$slice" ]; then hack/test-rescue.sh; else hack/test-rescue.sh --all; fi
}

windows_client() { hack/test-windows.sh; }

tutorial() { hack/test-tutorial.sh; }

lab() { # SHARE [SHARES]
    slow_tests "$lab_tests" --partition "slice:$1/${2:-$lab_shares}"
}

scenarios() { # CLUSTER
    slow_tests "test(=scenarios::$1)"
}

long_share() { # SHARE OF FOUR
    slow_tests "$long_tests" --partition "slice:$1/4"
}

hyper() { # [ARGUMENT]…
    PONTOON_HTTP1=hyper nextest --profile hyper "$@"
}

released() { # VERSION
    local tests="test(released::from_${1/./_})"
    [ "$1" != 0.2 ] || tests+=' | test(nat::a_released)'
    if [ "$(git rev-parse --is-shallow-repository)" = true ]; then
        echo "SKIPPED the upgrade from the released binary: this clone is shallow; git fetch --unshallow gets the history"
        return
    fi
    make released FROM="$1" && make program && slow_tests "$tests"
}

released_data() { # PATTERN OF VERSIONS
    slow_tests "test(/^released::everyday::.*_$1\$/)"
}

# ---- slices ------------------------------------------------------------------------------------------------------

run() { # NAME COMMAND…
    local name=$1 from=$SECONDS
    shift
    "$@" || failed+=("$name")
    echo "slow tests: $name took $((SECONDS - from)) s"
}

run_job() { # "FUNCTION [ARGUMENT]"
    local -a words
    read -ra words <<<"$1"
    run "$1" "${words[@]}"
}

choose_slice() { # SLICE
    if ! [[ $1 =~ ^(0|[1-9][0-9]?)$ ]] || [ "$1" -ge ${#all_jobs[@]} ]; then
        echo "test-slow: SLICE must be 0 to $((${#all_jobs[@]} - 1)), not '$1'; hack/test-slow.sh --list shows the slices" >&2
        exit 2
    fi
    slice=$1
}

one_slice() {
    if [ "$slice" -lt ${#short_jobs[@]} ]; then
        local share=(--partition "slice:$((slice + 1))/${#short_jobs[@]}")
        run "long tests" slow_tests "$long_tests" "${share[@]}"
        PONTOON_SIM_FROM=$((slice * seeds)) PONTOON_SIM_SEEDS=$seeds run "simulated clusters" slow_tests 'test(every_invariant_holds)'
        run "the balancer with hyper" hyper "${share[@]}"
    fi
    run_job "${all_jobs[slice]}"
}

everything() {
    local job more_rounds='test(power_cut) | test(damage) | test(growth) | test(simulation::tests) | test(git_sync::the_newest)'
    PONTOON_SLOW=1 PONTOON_SIM_SEEDS=$((${#short_jobs[@]} * seeds)) run "long tests" slow_tests "($long_tests) | $more_rounds"
    run "the balancer with hyper" hyper
    for job in "${all_jobs[@]}"; do run_job "$job"; done
}

case ${1:-} in
    '') everything ;;
    --list) for at in "${!all_jobs[@]}"; do echo "$at ${all_jobs[at]}"; done ;;
    --filter) echo "$long_tests | $lab_tests | $scenario_tests | $upgrade_tests | $released_tests" ;;
    --job)
        [ "$(type -t "${2:-}")" = function ] || { echo "test-slow: there is no job '${2:-}'; see --list" >&2; exit 2; }
        # An interrupted job may have left another version in its place.
        make program
        slice=alone
        run "${*:2}" "${@:2}"
        ;;
    --images)
        choose_slice "${2:-}"
        [[ ${all_jobs[slice]} != images* ]] || run_job "${all_jobs[slice]}"
        ;;
    *)
        choose_slice "$1"
        one_slice
        ;;
esac
[ ${#failed[@]} -eq 0 ] || { printf 'FAILED slow tests: %s\n' "${failed[@]}" >&2; exit 1; }
