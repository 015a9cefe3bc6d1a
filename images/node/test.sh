# shellcheck shell=bash
# Node projects. Sourced by images/test.sh.

export PONTOON_PACKAGES=. PONTOON_MANAGER=npm PONTOON_SHIPPED=production PONTOON_CACHES=.next/cache
readonly npm_install='npm install --no-save --include=dev'

test_node() {
    build node-24 "$examples/node-hello"
    output_has 'no packages to install'
    grep -q '^Node.js 24\.[0-9.]* from ' "$work/release/toolchains" || fail "the exact version is not recorded"
    serve node-24 'node server.js'
    expect_status /up 200
    expect_status /nothing 404
    curl -s "$base/" | grep -q 'release v7' || fail "node-hello does not say its release"
    stops_well
    serve node-24 'npm start'
    expect_status /up 200
    pass "node: node-hello builds, serves and stops; npm start works"
    (unset PONTOON_VARIABLES; build_fails node-24 "$examples/node-hello" 'a later Pontoon has made this build image')
    PONTOON_NODE_AT_LEAST=24.999.0 build_fails node-24 "$examples/node-hello" 'the app needs Node.js 24.999.0 or later'

    local -x PONTOON_INSTALL=$npm_install PONTOON_BUNDLE='npm run build'
    source_with package.json $'\xEF\xBB\xBF{"workspaces": ["greet"], "scripts": {"build": "node make.js"}}' \
        greet/package.json '{"name": "greet", "version": "1.0.0"}' greet/index.js 'module.exports = "good day"' \
        make.js 'require("fs").writeFileSync("made", require("greet"))'
    build node-24 "$source"
    [ "$(cat "$tree/made") $(in_servo node-24 'node -p "require(\"greet\")"')" = 'good day good day' ] || fail "$output"
    printf '\xFF\xFE' >"$source/package.json"
    printf '{"scripts": {"build": "echo from PowerShell"}}' | iconv -t UTF-16LE >>"$source/package.json"
    build node-24 "$source"
    output_has '       from PowerShell'
    pass "node: workspaces, and package.json as Windows saves it"

    source_with package.json '{"scripts": {"build": "node cups.js"}}' cups.js 'console.log(require("./build/Release/tea"))' \
        binding.gyp '{"targets": [{"target_name": "tea", "sources": ["tea.c"]}]}' \
        tea.c '#include <node_api.h>
        #include <uv.h>
        NAPI_MODULE_INIT() { napi_value cups; napi_create_int32(env, 77, &cups); return cups; }'
    build node-24 "$source"
    output_has '       77'
    pass "node: C++ is compiled without a download"

    source_with package.json '{"scripts": {"build": "echo broken; exit 3"}}'
    build_fails node-24 "$source" "'npm run build' failed"
}

# Of debug, which needs ms, and of the development package which, which needs isexe.
shipped() {
    find "$tree/node_modules" -name .manager -prune -o -name package.json -printf '%h\n' |
        xargs -n1 basename | sort | xargs
}

source_with_packages() {
    source_with package.json '{"dependencies": {"debug": "4.4.1"}, "devDependencies": {"which": "2.0.2", "ms": "2.1.3"},
        "scripts": {"build": "node-which node", "start": "node -r debug -p 40+2"}}' "$@"
}

test_reuse() {
    local -x PONTOON_INSTALL=$npm_install PONTOON_REUSE=1
    local first
    source_with_packages gone.js ''
    PONTOON_BUNDLE='mkdir -p .next/cache && touch .next/cache/warm .next/stale node_modules/ms/added' \
        build node-24 "$source"
    [ -e "$tree/node_modules/ms/added" ] && [ ! -e "$tree/.next/cache" ] ||
        fail "what was built must ship, without caches"
    first=$(layers)
    source_with_packages node_modules/debug/package.json "another machine's"
    PONTOON_BUNDLE='test -e .next/cache/warm' build node-24 "$source"
    output_has 'Packages unchanged'
    [ "$(layers)" = "$first" ] || fail "the packages were packed again"
    [ -z "$(find "$tree" -name gone.js -o -name stale -o -name added)" ] || fail "files of the earlier build ship"
    pass "node: packages and caches stay for the next build, and nothing else"

    for page in 1 2 3; do
        first=$(layers)
        PONTOON_BUNDLE="mkdir -p server/chunks && cd \$_ && seq 20000 >react.js && seq $page 30000 >page.js" \
            build node-24 "$source"
    done
    [[ $(layers) = "$first" && $first = *chunks* && $(head -qn 1 "$tree"/server/chunks/* | xargs) = '3 1' ]] ||
        fail "only the chunk that changes should be packed again: $(layers)"
    pass "node: lasting chunks of a server are a layer"

    for _ in reused installed; do
        PONTOON_RUNS=node-which PONTOON_BUNDLE='echo //patched >>node_modules/ms/index.js' build node-24 "$source"
        [ "$(grep -c patched "$tree/node_modules/ms/index.js")" = 1 ] || fail "the patch should be there once: $output"
    done
    [ "$(shipped)" = 'debug isexe ms which' ] || fail "the start command's program is missing: $(shipped)"
    pass "node: a package that the build has changed ships so, and is not reused"

    for _ in first second; do
        PONTOON_INSTALL="$npm_install && touch worker.js" build node-24 "$source"
        [ -e "$tree/worker.js" ] || fail "what the installation writes into the app is missing: $output"
    done
    pass "node: an installation that writes into the app runs in every build"

    source_with_packages .next 'a file where a cache was'
    GREETING='good day to all' PONTOON_VARIABLES='GREETING SSL_CERT_FILE' PONTOON_BUNDLE='echo "$GREETING" >made.js' \
        build node-24 "$source"
    [ "$(cat "$work/release/variables")" = GREETING ] || fail "built in: $(cat "$work/release/variables")"
    pass "node: what an earlier build has left fails none, and variables in built files are reported"
}

test_caches() {
    local -x PONTOON_INSTALL=$npm_install PONTOON_REUSE=1
    local caches='node_modules/{.cache/entry,.cache/webpack/a,.vite/a,.astro/a}' record=node_modules/.cache/tsbuildinfo.json
    source_with_packages
    PONTOON_BUNDLE="mkdir -p node_modules/{.cache/webpack,.vite,.astro} && touch $caches $record" build node-24 "$source"
    local -x PONTOON_BUNDLE="ls $caches && test ! -e $record"
    build node-24 "$source"
    output_has 'Packages unchanged'
    source_with package.json '{"dependencies": {"ms": "2.1.3"}}'
    build node-24 "$source"
    output_has "Running $npm_install"
    [ -z "$(find "$tree" -name webpack -o -name '.pontoon-caches')" ] || fail "caches ship: $(find "$tree")"
    pass "node: the caches of bundlers outlive an installation, and TypeScript's record of its output does not"
}

test_npm_versions() {
    local -x PONTOON_INSTALL=$npm_install PONTOON_BUNDLE='npm --version >used'
    source_with package.json '{"engines": {"npm": "10.x"}, "dependencies": {"ms": "2.1.3"}}' .npmrc engine-strict=true
    PONTOON_MANAGER_PACKAGE=npm@10.x build node-24 "$source"
    grep -q '^10\.' "$tree/used" || fail "built with npm $(cat "$tree/used")"
    source_with package.json '{"dependencies": {"ms": "2.1.3"}}'
    PONTOON_MANAGER_PACKAGE='npm@>=9' build node-24 "$source"
    [[ $(cat "$tree/used") = "$(in_servo node-24 'HOME=/tmp npm --version')" && $output != *Getting* ]] || fail "$output"
    pass "node: another npm is fetched only if that of Node.js does not fit"
}

test_front_end_in_folder() {
    local -x PONTOON_MANAGER PONTOON_MANAGER_PACKAGE PONTOON_BUNDLE
    local registry client='{"devDependencies": {"which": "2.0.2"}}'
    registry=$(in_servo node-24 'HOME=/tmp npm config get registry')
    while read -r PONTOON_MANAGER PONTOON_MANAGER_PACKAGE; do
        source_with package.json '{}' client/package.json "$client" .yarnrc "registry \"$registry\""
        PONTOON_BUNDLE="cd client && $PONTOON_MANAGER install && node_modules/.bin/node-which node"
        build node-24 "$source"
        [ ! -e "$tree/client/node_modules/which" ] || fail "$PONTOON_MANAGER: a development package ships"
    done <<'CASES'
npm
yarn yarn@1
pnpm pnpm@9
pnpm pnpm@10
bun bun@1
CASES
    pass "node: a script that installs a front end's packages gets those for development, with each manager"
}

test_managers() {
    local -x PONTOON_MANAGER PONTOON_MANAGER_PACKAGE PONTOON_INSTALL PONTOON_REUSE=1
    local registry lock
    # Yarn has a registry of its own, which not every network reaches.
    registry=$(in_servo node-24 'HOME=/tmp npm config get registry')
    while read -r PONTOON_MANAGER PONTOON_MANAGER_PACKAGE lock PONTOON_INSTALL; do
        source_with_packages .yarnrc "registry \"$registry\"" .yarnrc.yml "npmRegistryServer: $registry"
        for _ in unlocked locked reused; do
            PONTOON_BUNDLE="$PONTOON_MANAGER run build" PONTOON_COMMAND="$PONTOON_MANAGER run build" build node-24 "$source"
            cp "$tree/$lock" "$source"
        done
        output_has 'Packages unchanged'
        [ "$(shipped)" = 'debug ms' ] || fail "$PONTOON_MANAGER_PACKAGE ships $(shipped)"
        in_servo node-24 "$PONTOON_MANAGER run start" | grep -cx 42 >/dev/null ||
            fail "$(in_servo node-24 "$PONTOON_MANAGER run start")"
        pass "node: $PONTOON_MANAGER_PACKAGE installs once, and starts the app without development packages"
    done <<'CASES'
yarn yarn@1 yarn.lock yarn install --non-interactive --production=false
yarn @yarnpkg/cli-dist@4 yarn.lock yarn install
pnpm pnpm@10 pnpm-lock.yaml pnpm install --no-prod
pnpm pnpm@12 pnpm-lock.yaml pnpm install --no-prod
bun bun@1 bun.lock bun install
CASES
}

test_previous_assets() {
    local hash
    source_with package.json '{}'
    for hash in 1111aaaa 2222bbbb 3333cccc; do
        PONTOON_BUNDLE="mkdir -p dist/{assets,migrations} && touch dist/{assets,migrations}/a-$hash.js" \
            build node-24 "$source"
    done
    [ "$(cd "$tree/dist" && echo */*)" = 'assets/a-2222bbbb.js assets/a-3333cccc.js migrations/a-3333cccc.js' ] ||
        fail "$(find "$tree")"
    pass "node: the assets of one earlier release stay, and none of its server's code"
}

test_pages() {
    local -x PONTOON_BUNDLE='npm run build'
    local make='const fs = require("fs"); fs.mkdirSync("out/web/a", { recursive: true });
        fs.writeFileSync("out/web/index.html", "tea"); fs.writeFileSync("out/web/a/index.html", "a")'
    source_with package.json '{"scripts": {"build": "node make.js"}}' make.js "$make" old/index.html old
    PONTOON_SITE=. build node-24 "$source"
    [ "$(names_in "$tree")" = $'a\nindex.html' ] || fail "only the built pages should stay: $(names_in "$tree")"
    PONTOON_SITE=out/web build node-24 "$source"
    [ "$(names_in "$tree")$(names_in "$tree/out/web")" = $'outa\nindex.html' ] ||
        fail "only out/web should stay: $(find "$tree")"
    PONTOON_SITE=dist build_fails node-24 "$source" \
        'the build made no folder dist, which is [static] root in pontoon.toml; it wrote index.html in out/web'
    source_with package.json '{}' index.html top
    PONTOON_SITE=. PONTOON_BUNDLE='echo x >style.css' build node-24 "$source"
    [ "$(names_in "$tree")" = $'index.html\npackage.json\nstyle.css' ] ||
        fail "the source's own page should stay: $(names_in "$tree")"
    source_with package.json '{}'
    PONTOON_SITE=. PONTOON_BUNDLE= build_fails node-24 "$source" 'the build wrote no index.html'
    pass "node: of a project that makes files, only these stay"
}

test_node
test_reuse
test_caches
test_npm_versions
test_front_end_in_folder
test_managers
test_previous_assets
test_pages
test_own_steps_of node-24 'npm install' package.json '{"scripts": {"build": "exit 1"}}'
