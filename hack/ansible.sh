#!/usr/bin/env bash
# Prints where ansible-playbook is; ansible-core goes into a virtual environment beside cargo's builds where it is not installed.
set -euo pipefail
cd "$(dirname "$0")/.."
playbook=$(command -v ansible-playbook) || playbook=$(hack/venv.sh ansible ansible-core)/bin/ansible-playbook
echo "$playbook"
