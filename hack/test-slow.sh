#!/usr/bin/env bash
# The long tests, which are those that the default filter in .config/nextest.toml leaves out. They come in eight slices:
# CI runs one for each landing, and `make verify` runs them all.
#
# usage: hack/test-slow.sh [SLICE]      one slice, or all
#        hack/test-slow.sh --nightly    those that no slice has, and many rounds of the tests that have rounds
#        hack/test-slow.sh --list       the slices, one per line
set -euo pipefail
cd "$(dirname "$0")/.."

# How the names of a slice's tests begin. The last slice also takes every long test that is not named here.
readonly -a slices=(
    'scenarios::one_server servers::rescue servers::pool findings'
    'scenarios::two_servers_and_a_home_1 servers::tutorial released::from_1_0 compose'
    'scenarios::two_servers_and_a_home_2 servers::install disaster'
    'scenarios::three_sites_1 servers::package older_disks released::from_0_3 git_sync'
    'scenarios::three_sites_2 servers::signatures nat released::from_0_2 upgrade'
    'scenarios::three_sites_3 servers::upkeep names services point_in_time'
    'torture::seeds drill replication volumes'
    'released::everyday dashboard deploying faults'
)
# Tests of our checks and of the lab itself, the agent's tests on other engines, and what needs Ansible or a gigabyte.
readonly nightly='torture::each_check lab simulation::tests::planted engines servers::nightly'
readonly with_rounds='test(/^faults::|power_cut|damage|growth|simulation::tests::every|git_sync::the_newest/)'
# Simulated clusters for each slice.
readonly seeds=10
failed=()

named() { echo "(test(/^(${1// /|})/) - default())"; }

long_tests() { # FILTER
    cargo nextest run --locked --workspace --profile slow --ignore-default-filter -E "$1"
}

filter_of() { # SLICE
    if [ "$1" -lt $((${#slices[@]} - 1)) ]; then
        named "${slices[$1]}"
    else
        echo "all() - default() - $(named "${slices[*]:0:$1} $nightly")"
    fi
}

# Those of other versions, which a slice upgrades from or to.
build_binaries() { # SLICE
    local name version
    for name in ${slices[$1]}; do
        version=${name#released::from_}
        case $name in
            released::from_*) make released FROM="${version/_/.}" ;;
            upgrade) make next-level ;;
        esac
    done
    make program
}

run() { # NAME COMMAND…
    local from=$SECONDS
    "${@:2}" || failed+=("$1")
    echo "slow tests: $1 took $((SECONDS - from)) s"
}

run_slice() { # SLICE
    build_binaries "$1"
    PONTOON_SIM_FROM=$(($1 * seeds)) PONTOON_SIM_SEEDS=$seeds \
        run "slice $1" long_tests "($(filter_of "$1")) | test(every_invariant_holds)"
    PONTOON_HTTP1=hyper run "the balancer with hyper in slice $1" \
        cargo nextest run --locked --workspace --profile hyper --partition "slice:$(($1 + 1))/${#slices[@]}"
}

case ${1:-} in
    '') for slice in "${!slices[@]}"; do run_slice "$slice"; done ;;
    [0-7]) run_slice "$1" ;;
    --nightly) PONTOON_SLOW=1 run "the nightly tests" long_tests "$(named "$nightly") | $with_rounds" ;;
    --list) for slice in "${!slices[@]}"; do echo "$slice ${slices[slice]}"; done ;;
    *)
        echo "test-slow: SLICE must be 0 to 7, not '$1'; hack/test-slow.sh --list shows the slices" >&2
        exit 2
        ;;
esac
[ ${#failed[@]} -eq 0 ] || { printf 'FAILED slow tests: %s\n' "${failed[@]}" >&2; exit 1; }
