#!/bin/bash
# Builds a Node project: its packages, with the package manager that it uses, then its build script.
#
# PONTOON_BUILD   the command that builds it if package.json has no script for that
# PONTOON_SITE    only files are served: the folder that stays; "." for the one in which the build wrote index.html
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

readonly started=$HOME/started
touch "$started"
export NPM_CONFIG_FUND=false NPM_CONFIG_AUDIT=false
# Node would take half of the build's memory; bundlers often need more.
export NODE_OPTIONS=${NODE_OPTIONS:---max-old-space-size=$(($(build_memory) * 3 / 4))}
if has_cache; then
    export NPM_CONFIG_CACHE=$cache/npm BUN_INSTALL_CACHE_DIR=$cache/bun YARN_GLOBAL_FOLDER=$cache/yarn
    # Unless the project brings yarn's cache.
    [ -d .yarn/cache ] || export YARN_CACHE_FOLDER=$cache/yarn
fi

# ---- package.json --------------------------------------------------------------------------------

# Prints the value of a JavaScript expression, in which `p` is package.json.
package() { # EXPRESSION
    # npm takes it with a byte-order mark, too.
    node -p "const p = JSON.parse(require('fs').readFileSync('package.json', 'utf8').replace(/^\uFEFF/, '')); $1"
}

is() { [ "$(package "Boolean($1)")" = true ]; } # EXPRESSION

# Runs a script of package.json; false if there is none of that name.
run_script() { # NAME
    is "p.scripts?.['$1']" || return 1
    step "Running $manager run $1"
    "$manager" run "$1" 2>&1 | indent || fail "the $1 script of package.json failed; its output is above"
}

# ---- the package manager -------------------------------------------------------------------------

locks_of() { # MANAGER
    case $1 in
        npm) echo npm-shrinkwrap.json package-lock.json ;;
        yarn) echo yarn.lock ;;
        pnpm) echo pnpm-lock.yaml ;;
        bun) echo bun.lock bun.lockb ;;
    esac
}

# The newest major version that reads the lock file as it is.
version_for() { # MANAGER
    local format
    # yarn has written it since version 2.
    format=$(sed -n "s/^\(lockfileVersion\|  version\): *'*\([0-9]*\).*/\2/p" ${lock:+"$lock"} </dev/null | head -n 1)
    case $1-$format in
        pnpm-5) echo 7 ;;
        pnpm-6) echo 8 ;;
        pnpm-*) echo 10 ;;
        yarn-[4-7]) echo 3 ;;
        yarn-?*) echo 4 ;;
        *) echo 1 ;;
    esac
}

# Sets manager, version and lock: as package.json says, else by the lock file.
choose_manager() {
    local named name file
    named=$(package "const d = [].concat(p.devEngines?.packageManager ?? [])[0];
        p.packageManager ?? (d ? d.name + '@' + (d.version ?? '') : '')")
    # npm checks what it downloads, so the checksum behind the version is not needed.
    named=${named%%+*}
    manager=${named%%@*} lock=
    [[ ${manager:-npm} =~ ^(npm|yarn|pnpm|bun)$ ]] ||
        fail "package.json names the package manager $manager, which Pontoon does not have: there are npm, yarn, pnpm and bun"
    for name in ${manager:-npm yarn pnpm bun}; do
        for file in $(locks_of "$name"); do
            [ ! -f "$file" ] || { manager=$name lock=$file; break 2; }
        done
    done
    # `bun server.ts`
    [ -n "$manager" ] || ! is "/^bunx? /.test(p.scripts?.start)" || manager=bun
    manager=${manager:-npm}
    version=
    [[ $named != *@* ]] || version=${named#*@}
    version=${version:-$(version_for "$manager")}
}

# From the npm registry, which every build needs anyway. Corepack has the signatures of that registry only, not of mirrors.
get_manager() {
    local name=$manager
    # Its name since version 2.
    [[ $manager != yarn || $version =~ ^[^0-9]*1(\.|$) ]] || name=@yarnpkg/cli-dist
    step "Getting $manager $version"
    npm install --global --prefer-offline --prefix "$HOME/manager" --userconfig .npmrc "$name@$version" 2>&1 | indent ||
        fail "npm could not download $manager $version, which ${lock:-package.json} asks for; its message is above"
    PATH=$HOME/manager/bin:$PATH
    if [ "$manager" = pnpm ] && has_cache; then
        # Up to version 10, and since then.
        export npm_config_store_dir=$cache/pnpm pnpm_config_store_dir=$cache/pnpm
    fi
}

# Start commands and one-offs may call it, as in `web: yarn start`.
keep_manager() {
    mkdir -p node_modules/.bin
    cp -R "$HOME/manager" node_modules/.manager
    ln -sf "../.manager/bin/$manager" node_modules/.bin/
}

# ---- packages ------------------------------------------------------------------------------------

# With the development packages, which build scripts need.
install_packages() {
    local -a command
    case $manager in
        npm) command=(npm install --no-save --include=dev)
            [ -z "$lock" ] || command[1]=ci ;;
        yarn) command=(yarn install)
            if [[ $(yarn --version) = 1.* ]]; then
                command+=(--non-interactive --production=false ${lock:+--frozen-lockfile})
            else
                command+=(${lock:+--immutable})
            fi ;;
        pnpm) command=(pnpm install --no-prod ${lock:+--frozen-lockfile})
            # Version 10 builds no package that the project does not name. One that names none was made with an older version.
            [ "$version" != 10 ] || grep -qsE 'BuiltDependencies|allowBuilds' package.json pnpm-workspace.yaml ||
                command+=(--dangerously-allow-all-builds) ;;
        bun) command=(bun install ${lock:+--frozen-lockfile}) ;;
    esac
    step "Installing packages with ${command[*]:0:2}${lock:+, as $lock says}"
    "${command[@]}" 2>&1 | indent || fail "$manager could not install the packages; its message is above"
}

# Whether more than the files in the cache key decides what is installed: packages in the source, and what runs after installing.
needs_install() {
    is "p.workspaces || ['preinstall', 'install', 'postinstall', 'prepublish', 'preprepare', 'prepare', 'postprepare']
            .some((name) => p.scripts?.[name]) ||
        Object.values({ ...p.dependencies, ...p.devDependencies, ...p.optionalDependencies })
            .some((from) => /^(file|link|portal|workspace):|^(\.|~?\/)/.test(from))" ||
        grep -qs '^packages:' pnpm-workspace.yaml || [ -f binding.gyp ] ||
        # Since version 2, yarn runs nothing in a folder that it has not installed itself.
        grep -qs '^__metadata:' yarn.lock
}

put_packages() {
    local key has_own=false
    ! needs_install || has_own=true
    if ! $has_own && ! is "[p.dependencies, p.devDependencies, p.optionalDependencies].some((list) => Object.keys(list ?? {}).length)"
    then
        note "package.json has no dependencies: no packages to install"
        return
    fi
    # One that came with the source is another machine's.
    rm -rf node_modules
    if $has_own; then
        install_packages
        return
    fi
    key=$({ node --version; "$manager" --version; cat package.json
        cat ${lock:+"$lock"} .npmrc .yarnrc pnpm-workspace.yaml bunfig.toml 2>/dev/null || true; } | cache_key)
    if cache_restore node_modules "$key"; then
        step "Packages unchanged, restored from the build cache"
    else
        install_packages
        [ ! -d node_modules ] || cache_save node_modules "$key"
    fi
}

# Whether a start command runs a program of a development package, as in `nodemon server.js`, also through other scripts.
starts_with_tools() {
    is "(() => {
        const fs = require('fs'), read = (file) => fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : '', words = new Set();
        const add = (text) => text.split(/[^\w.:@-]+/).filter((word) => !words.has(word))
            .forEach((word) => { words.add(word); add(p.scripts?.[word] ?? ''); add(p.scripts?.['pre' + word] ?? ''); });
        add(['start', ...['Procfile', 'pontoon.toml', 'fly.toml', 'render.yaml', 'railway.json', 'railway.toml', 'nixpacks.toml'].map(read)].join(' '));
        const programs = (name) => {
            const { bin = {} } = JSON.parse(read('node_modules/' + name + '/package.json') || '{}');
            return typeof bin === 'string' ? [name.split('/').pop()] : Object.keys(bin);
        };
        return Object.keys(p.devDependencies ?? {}).flatMap(programs).some((program) => words.has(program));
    })()"
}

remove_development_packages() {
    local -a command=()
    [ -d node_modules ] || return 0
    if starts_with_tools; then
        note "keeping the development packages, since a start command runs one of them"
        return
    fi
    if [ -f next.config.ts ] && [ -d node_modules/typescript ]; then
        note "keeping the development packages, since Next.js needs TypeScript to read next.config.ts"
        return
    fi
    case $manager in
        npm) command=(npm prune --omit=dev) ;;
        yarn) [[ $(yarn --version) != 1.* ]] || command=(yarn install --production --ignore-scripts --non-interactive) ;;
        # It cannot do this for several packages at a time, and asks before it removes much unless it is in a CI job. It would run
        # `prepare`, whose program is gone by then.
        pnpm) grep -qs '^packages:' pnpm-workspace.yaml || command=(env CI=true npm_config_ignore_scripts=true pnpm_config_ignore_scripts=true pnpm prune --prod) ;;
    esac
    [ ${#command[@]} -eq 0 ] || "${command[@]}" 2>&1 | indent || fail "$manager could not remove the development packages"
}

# ---- files to serve ------------------------------------------------------------------------------

# Prints the folder nearest to the top in which the build wrote index.html.
built_folder() {
    find . -name node_modules -prune -o -name index.html -cnewer "$started" -printf '%d %h\n' | sort -n | head -n 1 | cut -d' ' -f2-
}

# Leaves nothing but the folder to serve.
keep_site() {
    local built folder=$PONTOON_SITE
    built=$(built_folder)
    if [ "$folder" = . ]; then
        folder=$built
        # A build may only make what the source's own pages load.
        [ -n "$folder" ] || [ ! -f public/index.html ] || folder=public
        [ -n "$folder" ] || [ ! -f index.html ] || folder=.
        [ -n "$folder" ] || fail "the build wrote no index.html, so there is nothing to serve. If this is a server, add a start" \
            "script to package.json; if its pages have other names, name their folder in pontoon.toml, under [static]: root = \"dist\""
    elif [ ! -d "$folder" ]; then
        fail "the build made no folder $folder, which is [static] root in pontoon.toml${built:+; it wrote index.html in ${built#./}}"
    fi
    if [ "$folder" = . ]; then
        remove_development_packages
        return
    fi
    step "Keeping the files in ${folder#./}, which are served"
    mv "$(realpath "$folder")" "$HOME/site"
    find . -mindepth 1 -delete
    mkdir -p "$PONTOON_SITE"
    cp -a "$HOME/site/." "$PONTOON_SITE"
}

# ---- the build -----------------------------------------------------------------------------------

step "Node project, Node.js $(node --version)"
run_hook pre_compile
if [ ! -f package.json ]; then
    run_command || note "no package.json: nothing to install or to build"
    run_hook post_compile
    step "Build done"
    exit
fi
# As PowerShell writes files; npm cannot read it.
if [[ $(head -c 2 package.json | od -An -tx1) = *ff* ]]; then
    iconv -f UTF-16 -t UTF-8 package.json >"$HOME/package.json"
    cp "$HOME/package.json" package.json
fi
package 1 >/dev/null 2>&1 || fail "package.json is not valid JSON"
if [ ! -e /opt/node/bin/npm ] && grep -qsE '^web: *(npm|npx) ' Procfile; then
    fail "the Procfile starts web with npm, which Node 18 does not have here when it runs: ask for a later version in package.json," \
        "as in \"engines\": {\"node\": \"24\"}"
fi

choose_manager
[ "$manager" = npm ] || get_manager
# Node's headers, for packages in C++; Debian's Node 18 finds its own. npm 11 warns of the second name, which older tools need.
if [ -d /opt/node/include ]; then
    export npm_package_config_node_gyp_nodedir=/opt/node
    [[ $manager = npm && ! $(node --version) =~ ^v2[02] ]] || export npm_config_nodedir=/opt/node
fi
run_script heroku-prebuild || true
put_packages
# With this variable, SvelteKit's adapter-auto takes the adapter for Node.
! is "p.devDependencies?.['@sveltejs/adapter-auto']" || export GCP_BUILDPACKS=1
# A command that installs the packages again must get those for development, too. As on Heroku, heroku-postbuild runs instead of build.
if ! NPM_CONFIG_INCLUDE=dev YARN_PRODUCTION=false run_command && ! run_script heroku-postbuild && ! run_script build && [ -n "${PONTOON_BUILD:-}" ]; then
    step "Running $PONTOON_BUILD"
    sh -c "$PONTOON_BUILD" 2>&1 | indent || fail "$PONTOON_BUILD failed; its output is above"
fi
run_hook post_compile
if [ -n "${PONTOON_SITE:-}" ]; then
    keep_site
else
    remove_development_packages
    [ "$manager" = npm ] || keep_manager
fi
step "Build done"
