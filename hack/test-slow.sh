#!/usr/bin/env bash
# What takes too long for every change (`make test-slow`): controllers under faults, simulated clusters, power cuts and damage,
# upgrades, images of less common languages, the balancer's tests with all of HTTP/1.1 carried by hyper, the Ansible role, the
# Debian package and a rented machine on containers with systemd.
#
# usage: hack/test-slow.sh [SLICE]     SLICE, 0 to 9, runs a tenth, with few rounds of each; without it all are run, with many
set -euo pipefail
cd "$(dirname "$0")/.."

readonly slice=${1:-}
# Both ways of choosing run 100 seeds in all.
readonly seeds=10
# Which has the Ansible role, since it cannot be divided.
readonly ansible_slice=7
# And which has the upgrades, for which everything is compiled as a later version.
readonly upgrade_slice=3
readonly pool_slice=8
readonly client_slice=9
# Runtimes whose images `make test` does not make, by slice.
readonly -a runtime_of=(php ruby go '' rust java buildpack '' '' '')
failed=()

run() { # NAME COMMAND…
    local name=$1 from=$SECONDS
    shift
    "$@" || failed+=("$name")
    echo "slow tests: $name took $((SECONDS - from)) s"
}

nextest() { # ARGUMENTS…
    cargo nextest run --locked --workspace "$@"
}

upgrades() {
    make next-level && cargo build --locked --workspace --bin pontoon --test supervision &&
        nextest --ignore-default-filter -E 'test(/^upgrade::/)'
}

# The client for machines without the server's parts.
client_alone() {
    cargo clippy --locked -p pontoon-cli --no-default-features -- -D warnings
}

package() {
    cargo build --locked --workspace --bin pontoon --example package-files && packaging/test.sh
}

one_slice() {
    # There may be less than ten of them.
    local part=(--no-tests pass --partition "slice:$((slice + 1))/10")
    run "controllers under faults" nextest --profile slow "${part[@]}" -E 'test(/^faults::/) | test(simulation::tests::planted)'
    PONTOON_SIM_FROM=$((slice * seeds)) PONTOON_SIM_SEEDS=$seeds run "simulated clusters" nextest --profile slow -E 'test(every_invariant_holds)'
    PONTOON_HTTP1=hyper run "the balancer with hyper" nextest --profile hyper "${part[@]}"
    [ "$slice" != $upgrade_slice ] || run "upgrades" upgrades
    if [ "$slice" = $pool_slice ]; then
        run "faults of EC2" nextest --profile slow -E 'test(no_fault_of_ec2)'
        run "a rented machine" hack/test-pool.sh
    fi
    [ "$slice" != $client_slice ] || run "the client alone" client_alone
    [ -z "${runtime_of[slice]}" ] || run "images of ${runtime_of[slice]}" images/test.sh "${runtime_of[slice]}"
    if [ "$slice" = $ansible_slice ]; then
        run "the Ansible role" hack/test-ansible.sh
        # On the same kind of machine.
        run "the Debian package" package
    fi
}

everything() {
    PONTOON_SLOW=1 PONTOON_SIM_SEEDS=$((10 * seeds)) run "controllers" nextest --profile slow
    run "upgrades" upgrades
    run "the client alone" client_alone
    # shellcheck disable=SC2086 # one word for each
    run "images" images/test.sh ${runtime_of[*]}
    PONTOON_HTTP1=hyper run "the balancer with hyper" nextest --profile hyper
    run "a rented machine" hack/test-pool.sh
    run "the Ansible role" hack/test-ansible.sh --all
    run "the Debian package" package
}

case $slice in
    '') everything ;;
    [0-9]) one_slice ;;
    *) echo "test-slow: SLICE must be 0 to 9, it is '$slice'" >&2; exit 2 ;;
esac
[ ${#failed[@]} -eq 0 ] || { printf 'FAILED slow tests: %s\n' "${failed[@]}" >&2; exit 1; }
