# shellcheck shell=bash
# The step for package.json, in apps of every language. Sourced by build-lib.sh.

manager_folder=

# By its path: a Python app has its venv first on PATH.
node_tool() { "$(PATH=/usr/local/bin:/usr/bin command -v python3)" -EsB /pontoon/steps/node_tool.py "$@"; }

use_node() {
    local version
    version=$(node --version)
    use_toolchain Node.js "${version#v}" /opt/node "${PONTOON_NODE_AT_LEAST-}"
    export NPM_CONFIG_FUND=false NPM_CONFIG_AUDIT=false
    # Node would take half of the build's memory; bundlers often need more.
    export NODE_OPTIONS=${NODE_OPTIONS:---max-old-space-size=$(($(build_memory) * 3 / 4))}
    if has_cache; then
        export NPM_CONFIG_CACHE=${cache:?}/npm BUN_INSTALL_CACHE_DIR=$cache/bun YARN_GLOBAL_FOLDER=$cache/yarn
        # Unless the project brings yarn's cache.
        [ -d "${PONTOON_PACKAGES:-.}/.yarn/cache" ] || export YARN_CACHE_FOLDER=$cache/yarn
        # Up to version 10, and since then.
        [ "${PONTOON_MANAGER-}" != pnpm ] || export npm_config_store_dir=$cache/pnpm pnpm_config_store_dir=$cache/pnpm
    fi
    # Node's headers, for packages in C++. npm 11 warns of the second name, which older tools need.
    if [ -d /opt/node/include ]; then
        export npm_package_config_node_gyp_nodedir=/opt/node
        [[ ${PONTOON_MANAGER-} = npm && $version > v23 ]] || export npm_config_nodedir=/opt/node
    fi
}

# From the npm registry, which every build needs anyway. Corepack knows only that registry's signatures, not a mirror's.
download_manager() {
    local part
    part=$(mktemp -d "$manager_folder.XXXXXX")
    step "Getting $PONTOON_MANAGER_PACKAGE"
    npm install --global --prefix "$part/node_modules/.manager" --userconfig .npmrc "$PONTOON_MANAGER_PACKAGE" 2>&1 |
        indent || fail "npm could not download $PONTOON_MANAGER_PACKAGE; its message is above"
    # Bun has moved its program out of one of these. The others are for other processors.
    rm -rf "$part/node_modules/.manager/lib/node_modules/bun/node_modules/@oven"
    mkdir "$part/node_modules/.bin"
    (cd "$part/node_modules/.bin" && ln -s ../.manager/bin/* .)
    "$part/node_modules/.bin/$PONTOON_MANAGER" --version >"$part/version" 2>"$HOME/manager.log" || {
        cat "$part/version" "$HOME/manager.log" | indent
        fail "$PONTOON_MANAGER_PACKAGE does not start; its message is above"
    }
    chmod 755 "$part"
    sync -f "$part"
    # A build beside this one may have been first.
    mv -T "$part" "$manager_folder" 2>/dev/null || rm -rf "$part"
}

# Whether the npm that comes with Node.js is one that the app asks for. npm's own library reads the range.
has_wanted_npm() {
    [ "$PONTOON_MANAGER" = npm ] || return 1
    node -e 'const [npm, version, range] = process.argv.slice(1);
        process.exit(require("module").createRequire(npm)("semver").satisfies(version, range) ? 0 : 1)' \
        "$(realpath "$(command -v npm)")" "$(npm --version)" "${PONTOON_MANAGER_PACKAGE#npm@}"
}

use_manager() {
    local all
    ! has_wanted_npm || return 0
    all=$(cache_folder managers)
    find "$all" -mindepth 1 -maxdepth 1 -mtime +8 -exec rm -rf {} +
    # A range gets its newest version once a week.
    manager_folder=$all/$(echo "$PONTOON_MANAGER_PACKAGE $(date +%G-%V)" | cache_key)
    [ -d "$manager_folder" ] || download_manager
    PATH=$manager_folder/node_modules/.bin:$PATH
    use_toolchain "$PONTOON_MANAGER" "$(tail -n 1 "$manager_folder/version")"
}

# Start commands and one-offs may call it, as in `web: yarn start`.
ship_manager() {
    [ -n "$manager_folder" ] || return 0
    if has_layers; then
        add_layer manager "${manager_folder##*/}" --directory "$manager_folder" --sort=name node_modules
    else
        cp -a "$manager_folder/node_modules" .
    fi
}

install_node_packages() {
    local key name marker=$HOME/installing
    touch "$marker"
    key=$(node_tool inputs | cat - "${release:?}/toolchains" | cache_key)
    if [ -n "${PONTOON_REUSE-}" ] && node_tool reuse "$key"; then
        step "Packages unchanged since the last build"
        run_planned "${PONTOON_AFTER_REUSE-}"
        ! node_tool is-complete "$marker" || return 0
        note "installing them all the same, since that writes files into the app"
    fi
    node_tool clear
    for name in npm bun yarn pnpm; do cache_folder $name >/dev/null; done
    run_planned "$PONTOON_INSTALL"
    node_tool restore-caches
    node_tool record "$key" "$marker"
}

# After `upgrade --back`, an agent finds this image, but passes no plan: nothing would be installed or compiled.
refuse_released_agent() {
    [ -z "${PONTOON_VARIABLES+set}" ] || return 0
    [[ -f package.json || -f go.mod || -f go.work || -f pom.xml || -f gradlew ]] || return 0
    fail "a later Pontoon has made this build image. Run 'pontoon image build --runtime NAME' on this host, with the" \
        "runtime that the deploy has named, and deploy again"
}

# Installs the packages, if the plan has a package.json.
prepare_front_end() {
    refuse_released_agent
    [ -n "${PONTOON_PACKAGES-}" ] || return 0
    export NODE_ENV=${NODE_ENV:-production}
    cd "/app/$PONTOON_PACKAGES" || fail "the source has no folder $PONTOON_PACKAGES"
    PATH=$PATH:$PWD/node_modules/.bin
    # As PowerShell writes files; npm cannot read it.
    if [[ $(head -c 2 package.json | od -An -tx1) = *ff* ]]; then
        iconv -f UTF-16 -t UTF-8 package.json >"$HOME/package.json"
        cp "$HOME/package.json" package.json
    fi
    # Yarn and pnpm do not expect a byte-order mark.
    sed -i $'1s/^\xEF\xBB\xBF//' package.json
    [ -z "${PONTOON_MANAGER_PACKAGE-}" ] || use_manager
    run_planned "${PONTOON_BEFORE_INSTALL-}"
    if [ -n "${PONTOON_INSTALL-}" ]; then
        install_node_packages
    else
        note "package.json has no dependencies: no packages to install"
    fi
    cd /app || exit
}

build_front_end() {
    prepare_front_end
    (cd "${PONTOON_PACKAGES:-.}" && run_planned "${PONTOON_BUNDLE-}") || exit
}
