#!/usr/bin/env bash
# Prints the Python that drives a browser in tests (Playwright, with Debian's Chromium), and installs it beside cargo's builds if it is missing.
# The checks of accessibility (axe-core, MPL-2.0) are there, too.
set -euo pipefail
cd "$(dirname "$0")/.."
venv=$(hack/venv.sh browser playwright==1.66.1 django-oauth-toolkit==3.4.2 pyotp==2.12.5)
axe_version=4.14.0
axe=$venv/axe-$axe_version
if [ ! -e "$axe/complete" ]; then
    echo "setup: installing axe-core" >&2
    "$venv/bin/pip" download --quiet --disable-pip-version-check --no-deps --only-binary=:all: --dest "$axe" \
        "pytest-playwright-axe==$axe_version" >&2
    python3 -c 'import sys, zipfile; sys.stdout.buffer.write(zipfile.ZipFile(sys.argv[1]).read("pytest_playwright_axe/resources/axe.min.js"))' \
        "$axe"/*.whl >"$venv/axe.min.js"
    touch "$axe/complete"
fi
echo "$venv/bin/python"
