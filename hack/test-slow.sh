#!/usr/bin/env bash
# The long tests, which are those that the default filter in .config/nextest.toml leaves out. They come in slices.
# The first eight have the scenarios and journeys, and CI runs one of those for each landing. `make verify` runs all.
#
# usage: hack/test-slow.sh [SLICE…]     these slices side by side, or all
#        hack/test-slow.sh --nightly    those that no slice has, and many rounds of the tests that have rounds
#        hack/test-slow.sh --list       the slices, one per line
set -euo pipefail
cd "$(dirname "$0")/.."

# How the names of a slice's tests begin. The last slice also takes every long test that is not named here.
readonly -a slices=(
    'scenarios::one_server servers::rescue servers::pool findings'
    'scenarios::two_servers_and_a_home_1 servers::signatures'
    'scenarios::two_servers_and_a_home_2 servers::tutorial'
    'scenarios::two_servers_and_a_home_3 servers::install'
    'scenarios::three_sites_1 servers::package'
    'scenarios::three_sites_2 servers::upkeep'
    'scenarios::three_sites_3 released::from_1_0'
    'scenarios::three_sites_4 backups'
    'torture::seeds disaster drill replication git_sync joining'
    'released::from_0_2 released::from_0_3 upgrade names nat older_disks'
    'released::everyday dashboard faults'
    'compose deploying point_in_time services volumes'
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
}

run() { # NAME COMMAND…
    local from=$SECONDS
    "${@:2}" || failed+=("$1")
    echo "slow tests: $1 took $((SECONDS - from)) s"
}

check_slice() { # SLICE
    [[ $1 =~ ^(0|[1-9][0-9]?)$ ]] && [ "$1" -lt ${#slices[@]} ] && return
    echo "test-slow: there is no slice '$1'; hack/test-slow.sh --list shows them" >&2
    exit 2
}

run_slices() { # SLICE…
    local slice filter='test(every_invariant_holds)'
    for slice; do check_slice "$slice"; done
    for slice; do
        build_binaries "$slice"
        filter+=" | ($(filter_of "$slice"))"
    done
    make program
    PONTOON_SIM_FROM=$(($1 * seeds)) PONTOON_SIM_SEEDS=$(($# * seeds)) run "slice $*" long_tests "$filter"
    for slice; do
        PONTOON_HTTP1=hyper run "the balancer with hyper in slice $slice" \
            cargo nextest run --locked --workspace --profile hyper --partition "slice:$((slice + 1))/${#slices[@]}"
    done
}

case ${1:-} in
    '') run_slices "${!slices[@]}" ;;
    --nightly) PONTOON_SLOW=1 run "the nightly tests" long_tests "$(named "$nightly") | $with_rounds" ;;
    --list) for slice in "${!slices[@]}"; do echo "$slice ${slices[slice]}"; done ;;
    *) run_slices "$@" ;;
esac
[ ${#failed[@]} -eq 0 ] || { printf 'FAILED slow tests: %s\n' "${failed[@]}" >&2; exit 1; }
