#!/bin/bash
# Builds a Python app: installs its packages into /app/.venv, builds its assets, then collects Django's static files.
#
# PONTOON_INSTALLER    pip, uv, poetry, pipenv, setuptools or none
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

# By its path: the image has the app's venv first on PATH, as the app wants it.
python=$(PATH=/usr/local/bin:/usr/bin command -v python3)
readonly python
export PIP_NO_INPUT=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1
export UV_PROJECT_ENVIRONMENT=/app/.venv UV_PYTHON=$python UV_PYTHON_DOWNLOADS=never UV_LINK_MODE=copy UV_NO_PROGRESS=1
export UV_SYSTEM_CERTS=true UV_CACHE_DIR=$HOME/uv
export POETRY_VIRTUALENVS_IN_PROJECT=true POETRY_VIRTUALENVS_OPTIONS_NO_PIP=true POETRY_CACHE_DIR=$HOME/poetry
if has_cache; then
    unset PIP_NO_CACHE_DIR
    export PIP_CACHE_DIR=$cache/pip UV_CACHE_DIR=$cache/uv POETRY_CACHE_DIR=$cache/poetry
fi

# Prints a requirements file and those that it includes; false if it names a package in the source, or the files include each other.
all_requirements() { # FILE DEPTH
    local other
    [ -f "$1" ] && [ "$2" -lt 5 ] || return 1
    # Without the zero bytes of UTF-16.
    tr -d '\0\r' <"$1" | LC_ALL=C sed $'1s/^[\x80-\xff]*//' >"$HOME/requirements.$2"
    ! grep -qaE '^[[:space:]]*(-e|--editable|\.|/|[[:alnum:]_.-]+(/|\.whl|\.tar\.gz))|file:|@[[:space:]]*\.' "$HOME/requirements.$2" || return 1
    cat "$1"
    while read -r other || [ -n "$other" ]; do
        all_requirements "$(dirname "$1")/$other" $(($2 + 1)) || return 1
    done < <(sed -nE 's/^[[:space:]]*(-r|-c|--requirement|--constraint)[ =]*([^[:space:]]+).*/\2/p' "$HOME/requirements.$2")
}

# Prints all that decides what a tool installs; false if the app's own files do too, or there is no lock file.
pinned_by() { # TOOL
    $python -VV
    echo "$1 ${PONTOON_SERVER-}"
    env | grep -E '^(PIP|UV|POETRY|PIPENV)_' | sort
    case $1 in
        pip) all_requirements requirements.txt 0 ;;
        uv) ! grep -qsE '^source = \{ (editable|directory|path) ' uv.lock && ! grep -qsE '^\[(build-system|tool\.uv\.sources)' pyproject.toml &&
            cat uv.lock pyproject.toml 2>/dev/null ;;
        poetry) ! grep -qsE '^type = "(directory|file)"' poetry.lock && cat poetry.lock pyproject.toml 2>/dev/null ;;
        pipenv) ! grep -qsE '"(path|file|editable)":' Pipfile.lock && cat Pipfile.lock 2>/dev/null ;;
        *) return 1 ;;
    esac
}

# The app's own steps may install further packages, so they get a copy.
link_venv() { # KEY
    [ -z "${PONTOON_COMMAND-}$has_hooks${PONTOON_BUNDLE-}" ] && cache_link .venv "$1" &&
        export PYTHONDONTWRITEBYTECODE=1
}

# The venv holds no pip of its own: it would triple the bundle of a small app.
make_venv() { [ -d .venv ] || $python -m venv --without-pip .venv || fail "could not create the virtual environment /app/.venv"; }

into_venv() { # PIP_ARGUMENTS...
    $python -m pip --python .venv install --quiet "$@" 2>&1 | tee "$HOME/pip.log" | indent
}

# A tool that reads its own lock file; it does not become part of the app.
get_tool() { # NAME
    $python -m venv "$HOME/tools" && "$HOME/tools/bin/python" -m pip install --quiet "$1" 2>&1 | indent ||
        fail "could not install $1, which reads the app's list of packages; pip's message is above"
    # Last, because it has a python, too.
    PATH=$PATH:$HOME/tools/bin
}

# What to do after pip has failed. It reports an index that it cannot reach as a package without a matching version.
advice() {
    if grep -q 'Retrying (Retry(total=0' "$HOME/pip.log"; then
        echo " It could not reach the package index"
    elif grep -q 'unable to detect version' "$HOME/pip.log"; then
        echo " Builds have no .git to take a version from: run 'pontoon env set SETUPTOOLS_SCM_PRETEND_VERSION=1.0'"
    elif $python -c 'import sys; sys.exit(sys.version_info < (3, 12))'; then
        echo " If a package is too old for $($python --version), write 3.11 to .python-version," \
            "and check that .gitignore does not name that file"
    fi
}

install_with_pip() {
    step "Installing requirements with pip"
    make_venv
    into_venv --requirement requirements.txt || fail "pip could not install requirements.txt; its message is above.$(advice)"
}

install_with_setuptools() {
    step "Installing the app and its requirements with pip"
    make_venv
    into_venv --editable . || fail "pip could not install the app; its message is above.$(advice)"
}

install_with_uv() {
    get_tool uv
    step "Installing packages with uv"
    [ ! -f uv.lock ] || uv lock --check >/dev/null 2>&1 ||
        note "uv.lock does not match pyproject.toml, so versions are resolved again: run 'uv lock' and commit it"
    uv sync --no-dev 2>&1 | tee "$HOME/pip.log" | indent ||
        fail "uv could not install the packages of pyproject.toml; its message is above.$(advice)"
}

# Poetry goes on after a package has failed, so the cause may be thousands of lines above its end.
fail_after_poetry() {
    local packages
    packages=$(sed -nE 's/.*(--use-pep517 "|installation candidates for |^Cannot install )([[:alnum:]_.-]*[[:alnum:]]).*/\2/p' \
        "$HOME/pip.log" | awk '!seen[$0]++' | paste -sd ' ')
    step "Poetry's first error ends with"
    sed -E '/^ *(- (Installing|Updating|Downgrading) |$)/d; /^(Note: This error originates|Cannot install )/q' \
        "$HOME/pip.log" | tail -n 12 | cut -c 1-300 | indent
    fail "Poetry could not install ${packages:-the packages of pyproject.toml}; its error is repeated above.$(advice)"
}

install_with_poetry() {
    get_tool poetry
    step "Installing packages with Poetry"
    poetry install --only main --no-root --no-interaction --no-ansi 2>&1 | tee "$HOME/pip.log" | indent ||
        fail_after_poetry
}

install_with_pipenv() {
    get_tool pipenv
    step "Installing the packages of Pipfile with pip"
    export PIPENV_VERBOSITY=-1 PIPENV_PYTHON=$python
    if [ ! -f Pipfile.lock ]; then
        note "there is no Pipfile.lock, so versions are resolved again: run 'pipenv lock' and commit it"
        pipenv lock 2>&1 | indent || fail "pipenv could not read Pipfile; its message is above"
    fi
    pipenv requirements --hash >"$HOME/requirements.txt" || fail "pipenv could not read Pipfile.lock"
    # Locking leaves a file of this name, with the path of pipenv's own environment.
    rm -rf .venv
    make_venv
    into_venv --requirement "$HOME/requirements.txt" || fail "pip could not install the packages of Pipfile.lock; its message is above"
}

# What an app counts on but does not list.
add_missing() {
    # The server that starts it.
    local server=${PONTOON_SERVER-}
    if [ -n "$server" ] && ! [ -x ".venv/bin/$server" ]; then
        step "Installing $server, since the app lists no server"
        make_venv
        into_venv "$server" || fail "pip could not install $server; its message is above"
    fi
    # Older packages import pkg_resources, which was everywhere until Python 3.12; setuptools 82 has it no more.
    if grep -rqsE --include='*.py' '^(import|from) pkg_resources' .venv/lib/*/site-packages &&
        ! [ -d "$(echo .venv/lib/*/site-packages)/pkg_resources" ]; then
        note "a package needs pkg_resources: installing setuptools"
        into_venv 'setuptools<81' || fail "pip could not install setuptools; its message is above"
    fi
}

install_packages() { # TOOL
    [ "$1" = none ] || "install_with_$1"
    add_missing
    [ ! -d .venv ] || $python -m pip --python .venv list --format freeze 2>/dev/null | indent
}

# As on Heroku, and with the app's variables. A site can run without: what fails is told and does not stop the build.
collect_static() {
    local manage
    for manage in manage.py */manage.py */*/manage.py; do [ ! -f "$manage" ] || break; done
    [ -f "$manage" ] && [ -z "${DISABLE_COLLECTSTATIC-}" ] && .venv/bin/python -c 'import django' 2>/dev/null || return 0
    step "Collecting Django's static files"
    local log=$HOME/collectstatic
    .venv/bin/python "./$manage" collectstatic --noinput >"$log" 2>&1 && { tail -n 1 "$log" | indent; return; }
    if grep -q "Unknown command: 'collectstatic'\|STATIC_ROOT" "$log"; then
        note "the settings name no STATIC_ROOT: nothing is collected"
        return
    fi
    tail -n 20 "$log" | indent
    note "collectstatic failed, so static files may be missing. Correct what is above, or set DISABLE_COLLECTSTATIC=1 with 'pontoon env'"
}

# The app's own steps may call pip, which the venv does not have.
lend_pip() {
    mkdir -p "$HOME/lent/bin"
    ln -s "$($python -c 'import pip; print(pip.__path__[0])')" "$HOME/lent/pip"
    printf '#!/bin/sh\nexec /app/.venv/bin/python -m pip "$@"\n' >"$HOME/lent/bin/pip"
    chmod +x "$HOME/lent/bin/pip"
    ln -s pip "$HOME/lent/bin/pip3"
    export PATH=$HOME/lent/bin:$PATH PYTHONPATH=${PYTHONPATH:+$PYTHONPATH:}$HOME/lent
}

use_toolchain Python "$($python --version | cut -d' ' -f2)" "${python%/bin/*}"
run_hook pre_compile
tool=${PONTOON_INSTALLER:?}
# A .venv that came with the source is another machine's.
rm -rf .venv
if ! key=$(pinned_by "$tool" | cache_key); then
    install_packages "$tool"
elif link_venv "$key" || cache_restore .venv "$key"; then
    step "Requirements unchanged, restored from the build cache"
else
    install_packages "$tool"
    [ ! -d .venv ] || cache_save .venv "$key"
    link_venv "$key" || true
fi
[ -d .venv ] || note "no requirements.txt, pyproject.toml or Pipfile that names a package: no packages to install"
if [ -n "${PONTOON_COMMAND-}$has_hooks" ]; then
    make_venv
    lend_pip
    # They may call it, also when the packages came from the cache.
    [[ $tool =~ ^(pip|none)$ ]] || [ -d "$HOME/tools" ] || get_tool "$tool"
fi
build_front_end
run_command || true
collect_static
run_hook post_compile
keep_previous_assets
finish
