# shellcheck shell=bash
# Node projects. Sourced by images/test.sh.

test_node() {
    build node-24 "$examples/node-hello"
    output_has 'no packages to install'
    serve node-24 'node server.js'
    expect_status /up 200
    expect_status /nothing 404
    curl -s "$base/" | grep -q 'release v7' || fail "node-hello does not say its release"
    stops_well
    serve node-24 'npm start'
    expect_status /up 200
    pass "node: node-hello builds, serves and stops; npm start works"

    # No registry is needed for a package that comes with the source.
    source_with package.json '{"dependencies": {"greet": "file:greet"}, "scripts": {"build": "node make.js"}}' \
        greet/package.json '{"name": "greet", "version": "1.0.0"}' greet/index.js 'module.exports = "good day"' \
        make.js 'require("fs").writeFileSync("made", require("greet"))'
    build node-24 "$source"
    output_has 'Installing packages with npm install'
    output_has 'Running npm run build'
    [ "$(cat "$tree/made")" = 'good day' ] || fail "the build script did not run: $output"
    pass "node: dependencies and the build script"

    # As npm and Heroku take it: a byte-order mark, workspaces, and heroku-postbuild in place of build.
    source_with package.json $'\xEF\xBB\xBF{"workspaces": ["greet"], "scripts": {"build": "exit 1", "heroku-postbuild": "node make.js"}}' \
        greet/package.json '{"name": "greet", "version": "1.0.0"}' greet/index.js 'module.exports = "good day"' \
        make.js 'require("fs").writeFileSync("made", require("greet"))'
    build node-24 "$source"
    output_has 'Running npm run heroku-postbuild'
    [ "$(cat "$tree/made")" = 'good day' ] || fail "heroku-postbuild did not run: $output"
    printf '\xFF\xFE' >"$source/package.json"
    printf '{"scripts": {"build": "echo from PowerShell"}}' | iconv -t UTF-16LE >>"$source/package.json"
    build node-24 "$source"
    output_has '       from PowerShell'
    pass "node: workspaces, heroku-postbuild, and package.json as Windows saves it"

    source_with package.json '{"scripts": {"build": "node cups.js"}}' cups.js 'console.log(require("./build/Release/tea"))' \
        binding.gyp '{"targets": [{"target_name": "tea", "sources": ["tea.c"]}]}' \
        tea.c '#include <node_api.h>
        NAPI_MODULE_INIT() { napi_value cups; napi_create_int32(env, 77, &cups); return cups; }'
    build node-24 "$source"
    output_has '       77'
    pass "node: C++ is compiled without a download"

    source_with package.json '{"scripts": {"build": "echo broken; exit 3"}}'
    build_fails node-24 "$source" 'the build script of package.json failed'
    source_with package.json '{"dependencies": '
    build_fails node-24 "$source" 'package.json is not valid JSON'
    source_with package.json '{"packageManager": "vlt@1.0.0"}'
    build_fails node-24 "$source" 'there are npm, yarn, pnpm and bun'
}

# An npm registry that has every package, among them stand-ins for package managers: they say what they were asked for.
start_registry() {
    source_with program.js '#!/usr/bin/env node
        const { name, version } = require("./package.json"), [command, script] = process.argv.slice(2);
        if (command === "--version") console.log(version);
        else if (command === "run") require("child_process").execSync(require("/app/package.json").scripts[script], { stdio: "inherit" });
        else console.log(name, version.split(".")[0], "does:", ...process.argv.slice(2));' \
        registry.js 'const { execSync } = require("child_process"), fs = require("fs");
        const versions = ["1.22.22", "3.8.7", "4.9.0", "7.33.7", "8.15.9", "10.34.9"];
        require("http").createServer((request, response) => {
            const [name, version] = decodeURIComponent(request.url.slice(1)).split("/-/");
            const program = name.replace("@yarnpkg/cli-dist", "yarn");
            const described = (version) => ({ name, version, bin: { [program]: "program.js" } });
            if (version) {
                fs.mkdirSync("/tmp/package", { recursive: true });
                fs.writeFileSync("/tmp/package/package.json", JSON.stringify(described(version)));
                fs.copyFileSync("/app/program.js", "/tmp/package/program.js");
                return response.end(execSync("tar -cz -C /tmp package"));
            }
            const dist = (version) => ({ tarball: `http://${request.headers.host}/${name}/-/${version}` });
            const all = versions.map((version) => [version, { ...described(version), dist: dist(version) }]);
            response.end(JSON.stringify({ name, "dist-tags": { latest: "10.34.9" }, versions: Object.fromEntries(all) }));
        }).listen(process.env.PORT);'
    tree=$work/registry
    cp -R "$source" "$tree"
    serve node-24 'node registry.js'
    registry=http://$("$docker" inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$container"):8080/
}

test_packages() {
    local registry name
    start_registry
    source_with .npmrc "registry=$registry" package.json '{"dependencies": {"greet": "1"}, "devDependencies": {"watch": "4"}}'
    build node-24 "$source"
    output_has 'Installing packages with npm install'
    [ "$(names_in "$tree/node_modules")" = $'.bin\n.package-lock.json\ngreet' ] || fail "packages: $(names_in "$tree/node_modules")"
    build node-24 "$source"
    output_has 'restored from the build cache'
    [ "$(names_in "$tree/node_modules")" = $'.bin\n.package-lock.json\ngreet' ] || fail "packages: $(names_in "$tree/node_modules")"
    printf '{"dependencies": {"greet": "1"}, "devDependencies": {"watch": "4"}, "scripts": {"start": "npm run dev", "dev": "watch x.js",
        "heroku-prebuild": "echo first", "postinstall": "echo second", "prepare": "watch third"}}' >"$source/package.json"
    for name in cold warm; do
        build node-24 "$source"
        [ "$(grep -xE ' {7}(first|second|watch 4 does: third)' <<<"$output" | xargs)" = 'first second watch 4 does: third' ] ||
            fail "$name: $output"
        [ -e "$tree/node_modules/.bin/watch" ] || fail "the start command's program is missing: $output"
    done
    pass "node: packages are cached and pruned, unless a start command needs them; npm's and Heroku's scripts run in every build"

    # Lock file, its content, package.json, and what the package manager is asked for.
    while IFS='|' read -r lock content package words; do
        source_with .npmrc "registry=$registry" "$lock" "$(printf %b "$content")" \
            package.json "{\"dependencies\": {\"greet\": \"1\"}, \"scripts\": {\"build\": \"echo built\"}$package}"
        build node-24 "$source"
        output_has "$words"
        output_has '       built'
    done <<'CASES'
yarn.lock|# yarn lockfile v1\n\ngreet@1:\n  version "1.22.22"||yarn 1 does: install --non-interactive --production=false --frozen-lockfile
yarn.lock|__metadata:\n  version: 8\n||yarnpkg/cli-dist 4 does: install --immutable
yarn.lock|__metadata:\n  version: 8\n|, "packageManager": "yarn@3.8.7+sha224.953c"|yarnpkg/cli-dist 3 does: install --immutable
pnpm-lock.yaml|lockfileVersion: '9.0'||pnpm 10 does: install --no-prod --frozen-lockfile --dangerously-allow-all-builds
pnpm-lock.yaml|lockfileVersion: '6.0'||pnpm 8 does: install --no-prod --frozen-lockfile
README|none|, "devEngines": {"packageManager": {"name": "pnpm", "version": "^8.0.0"}}|pnpm 8 does: install --no-prod
bun.lock|{}||bun 1 does: install --frozen-lockfile
CASES
    "$docker" run --rm "${confined[@]}" -v "$tree:/app" pontoon/run-node-24:1 /bin/sh -c 'bun --version' >/dev/null ||
        fail "start commands cannot call the package manager"
    pass "node: yarn, pnpm and bun, in the version of package.json or of the lock file"
}

test_pages() {
    local make='const fs = require("fs"); fs.mkdirSync("out/web/a", { recursive: true });
        fs.writeFileSync("out/web/index.html", "tea"); fs.writeFileSync("out/web/a/index.html", "a")'
    source_with package.json '{"scripts": {"build": "node make.js"}}' make.js "$make" old/index.html old
    PONTOON_SITE=. build node-24 "$source"
    [ "$(names_in "$tree")" = $'a\nindex.html' ] || fail "only the built pages should stay: $(names_in "$tree")"
    PONTOON_SITE=out/web build node-24 "$source"
    [ "$(names_in "$tree")$(names_in "$tree/out/web")" = $'outa\nindex.html' ] || fail "only out/web should stay: $(find "$tree")"
    PONTOON_SITE=dist build_fails node-24 "$source" \
        'the build made no folder dist, which is [static] root in pontoon.toml; it wrote index.html in out/web'
    source_with package.json '{}' index.html top
    PONTOON_SITE=. PONTOON_BUILD='echo x >style.css' build node-24 "$source"
    [ "$(names_in "$tree")" = $'index.html\npackage.json\nstyle.css' ] || fail "the source's own page should stay: $(names_in "$tree")"
    source_with package.json '{}'
    PONTOON_SITE=. build_fails node-24 "$source" 'the build wrote no index.html'
    pass "node: of a project that makes files, only these stay"
}

test_node
test_packages
test_pages
test_own_steps_of node-24 'npm install' package.json '{"scripts": {"build": "exit 1"}}'
