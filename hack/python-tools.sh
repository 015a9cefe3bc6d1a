#!/usr/bin/env bash
# Prints the folder of the Python programs that tests use, and installs them beside cargo's builds if they are missing: moto (S3 and
# EC2), schemathesis (requests made from the API's description), openapi-python-client (a client made from it), and the
# clients that DigitalOcean and Hetzner publish.
set -euo pipefail
cd "$(dirname "$0")/.."
packages=('moto[s3,server]==5.2.7' schemathesis==4.32.5 openapi-python-client==0.29.1 pydo==0.49.0 hcloud==2.28.0)
venv=$(hack/venv.sh python-tools "${packages[@]}")
echo "$venv/bin"
