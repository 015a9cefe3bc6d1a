#!/usr/bin/env bash
# Prints the NODE_PATH of the official client of the Model Context Protocol, and installs it beside cargo's builds if it
# is missing.
set -euo pipefail
cd "$(dirname "$0")/.."
readonly version=2.6.0
folder=$(realpath -m "${CARGO_TARGET_DIR:-target}")/mcp-client-$version
PATH=$(hack/node.sh)
if [ ! -e "$folder/complete" ]; then
    echo "setup: installing @modelcontextprotocol/client" >&2
    timeout 300 npm install --silent --ignore-scripts --prefix "$folder" "@modelcontextprotocol/client@$version" >&2
    touch "$folder/complete"
fi
echo "$folder/node_modules"
