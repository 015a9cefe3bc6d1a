#!/usr/bin/env bash
# The long tests, which are those that the default filter in .config/nextest.toml leaves out. They come in slices.
# The first eight have the scenarios and journeys, and CI runs one of those for each landing. `make verify` runs all.
#
# usage: hack/test-slow.sh [SLICE…]     these slices side by side, or all
#        hack/test-slow.sh --nightly    those that no slice has, and many rounds of the tests that have rounds
#        hack/test-slow.sh --list       the slices, one per line, and the nightly tests
set -euo pipefail
cd "$(dirname "$0")/.."

# How the names of a slice's tests begin. The last slice also takes every long test that is not named here.
readonly -a slices=(
    'scenarios::one_server servers::rescue servers::pool'
    'scenarios::two_servers_and_a_home_1 servers::signatures'
    'scenarios::two_servers_and_a_home_2 servers::tutorial'
    'scenarios::two_servers_and_a_home_3 servers::install'
    'scenarios::three_sites_1 servers::package'
    'scenarios::three_sites_2 servers::upkeep'
    'scenarios::three_sites_3 scenarios::second_copies'
    'scenarios::three_sites_4 backups'
    'released::from_1_1 released::backups released::everyday findings git_sync'
    'servers::readme torture::seeds names nat point_in_time'
    'disaster replication compose services volumes'
    'older_disks acme deploying failures joining links'
)
readonly slices_in_ci=8
# No slice has these, even if it names their module.
readonly -a nightly=(
    # They test our checks, or the lab itself.
    torture::each_check lab simulation::tests::planted replication::asynchronous replication::forcing
    # They need other engines, Ansible, a gigabyte, or one more build of Pontoon.
    engines servers::nightly released::from_1_0 upgrade
    # They need the machine to themselves.
    dashboard faults real_apps
    # More cases of features that `make verify` tests too, for which its 150 minutes have no room.
    autoscale base_images compose::dumps drill pools services::everyday services::operations
    git_sync::a_compose git_sync::a_deploy_key git_sync::a_token git_sync::private git_sync::rules
    names::a_drill names::the_zone nat::a_home nat::two_homes
    replication::a_memory replication::connections replication::the_service replication::valkey::a_standby
)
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
        echo "all() - default() - $(named "${slices[*]:0:$1}")"
    fi
}

# Ours, and those of the versions that these tests upgrade from or to.
build_binaries() { # NAMES
    local name version
    for name in $1; do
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

check_slice() { # SLICE
    [[ $1 =~ ^(0|[1-9][0-9]?)$ ]] && [ "$1" -lt ${#slices[@]} ] && return
    echo "test-slow: there is no slice '$1'; hack/test-slow.sh --list shows them" >&2
    exit 2
}

run_slices() { # SLICE…
    local slice names='' filter='test(every_invariant_holds)'
    for slice; do
        check_slice "$slice"
        names+=" ${slices[slice]}"
        filter+=" | ($(filter_of "$slice"))"
    done
    build_binaries "$names"
    PONTOON_SIM_FROM=$(($1 * ${#slices[@]} * seeds)) PONTOON_SIM_SEEDS=$(($# * seeds)) \
        run "slice $*" long_tests "($filter) - $(named "${nightly[*]}")"
    for slice; do
        [ "$slice" -lt $slices_in_ci ] || continue
        PONTOON_HTTP1=hyper run "the balancer with hyper in slice $slice" \
            cargo nextest run --locked --workspace --profile hyper --partition "slice:$((slice + 1))/$slices_in_ci"
    done
}

run_nightly() {
    build_binaries "${nightly[*]}"
    PONTOON_SLOW=1 run "the nightly tests" long_tests "$(named "${nightly[*]}") | $with_rounds"
}

case ${1:-} in
    '') run_slices "${!slices[@]}" ;;
    --nightly) run_nightly ;;
    --list)
        for slice in "${!slices[@]}"; do echo "$slice ${slices[slice]}"; done
        echo "nightly ${nightly[*]}"
        ;;
    -h | --help) sed -n '2,/^set/s/^# \?//p' hack/test-slow.sh ;;
    *) run_slices "$@" ;;
esac
[ ${#failed[@]} -eq 0 ] || { printf 'FAILED slow tests: %s\n' "${failed[@]}" >&2; exit 1; }
