#!/usr/bin/env bash
# The client for machines without the server's parts: it builds, and says so for each command that it lacks.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly -a client=(--locked -p pontoon-cli --no-default-features)
cargo clippy "${client[@]}" -- -D warnings
# The client takes the place of the whole binary.
trap 'make program' EXIT
cargo build "${client[@]}"
for line in dev 'agent --config a.toml' 'controller --config c.toml' 'controller --config c.toml remove a' \
    'controller init --name a' 'controller admin-token' 'balancer --config b.toml' 'balancer join a' \
    'backup restore a' setup 'image build' 'image build --force'; do
    read -ra words <<<"$line"
    if said=$(cargo run --quiet "${client[@]}" -- "${words[@]}" 2>&1) || [[ $said != *'only the client'* ]]; then
        echo "FAILED pontoon $line: $said" >&2
        exit 1
    fi
done
