# shellcheck shell=bash
# Static sites. Sourced by images/test.sh.

header() { curl -s -o /dev/null -D - "${@:2}" | tr -d '\r' | sed -n "s/^$1: //Ip"; } # NAME CURL_ARGS...

expect_header() { # NAME VALUE CURL_ARGS...
    local got
    got=$(header "$1" "${@:3}")
    [ "$got" = "$2" ] || fail "${*:3} should have $1 '$2', not '$got'"
}

test_static() {
    build static "$examples/static-site"
    printf secret >"$tree/public/.env"
    mkdir -p "$tree/public/.well-known" "$tree/public/empty"
    printf yes >"$tree/public/.well-known/security.txt"
    printf '<svg xmlns="http://www.w3.org/2000/svg"/>' >"$tree/public/a.svg"
    printf 'export {}' >"$tree/public/a.mjs"
    serve static '/pontoon/serve-static public'
    expect_status / 200
    expect_status /index.html 200
    expect_status /missing 404
    curl -s "$base/missing" | grep -q 'Not found' || fail "404.html is not served"
    local path
    for path in /missing /.env /%2eenv /.git/config /empty/ /../pontoon.toml /%2e%2e/pontoon.toml; do
        [[ $(status "$path") =~ ^40[034]$ ]] || fail "$path should not be served"
    done
    expect_status /.well-known/security.txt 200
    expect_header Content-Type text/html "$base/"
    expect_header Content-Type 'text/css; charset=utf-8' "$base/style.css"
    expect_header Content-Type image/svg+xml "$base/a.svg"
    expect_header Content-Type text/javascript "$base/a.mjs"
    stops_well
    pass "static: index, types, 404.html; no dot files, no listings, nothing outside the root"

    source_with pontoon.toml 'name = "x"' dist/index.html dist
    build static "$source"
    serve static /pontoon/serve-static
    [ "$(curl -s "$base/")" = dist ] || fail "dist/ is not found by itself"
    source_with pontoon.toml 'name = "x"' Procfile 'web: x' index.html top
    build static "$source"
    serve static /pontoon/serve-static
    [ "$(curl -s "$base/")" = top ] || fail "the source itself is not served"
    [[ $(status /pontoon.toml)$(status /Procfile) =~ ^40[34]40[34]$ ]] || fail "the deployment's own files are served"
    pass "static: finds its root, hides pontoon.toml and Procfile"
    refuses_private_files static /pontoon/serve-static
}

test_built_pages() {
    local name
    source_with index.html app about.html about docs/index.html docs "assets/big.css" "$(printf '%2000s' '')"
    for name in main.8f3a2b1c.js main.8f3a2b1c.chunk.css index-DiwR4Tda.js index-nePzbMQE.js top-NavLinks.js photo-20240131.jpg photo-portrait.jpg; do
        printf x >"$source/assets/$name"
    done
    build static "$source"
    serve static '/pontoon/serve-static . index.html'
    [ "$(curl -s "$base/users/5")$(status /users/5)" = app200 ] || fail "a path of the app should get index.html"
    [ "$(curl -s "$base/about")$(curl -sL "$base/docs")" = aboutdocs ] || fail "/about and /docs should get their pages"
    expect_header Location /docs/ "$base/docs"
    expect_status /assets/missing.js 404
    [ "$(curl -s -H 'Accept: text/html,*/*' "$base/users/j.doe")" = app ] || fail "a page's path may have a dot"
    expect_status /.env 404
    for name in main.8f3a2b1c.js main.8f3a2b1c.chunk.css index-DiwR4Tda.js index-nePzbMQE.js; do
        expect_header Cache-Control 'public, max-age=31536000, immutable' "$base/assets/$name"
    done
    for name in '' users/5 assets/big.css assets/top-NavLinks.js assets/photo-20240131.jpg assets/photo-portrait.jpg; do
        expect_header Cache-Control no-cache "$base/$name"
    done
    expect_header Content-Encoding gzip -H 'Accept-Encoding: gzip' -H 'Via: 1.1 balancer' "$base/assets/big.css"
    expect_header Content-Encoding '' -H 'Accept-Encoding: gzip' "$base/about"
    pass "static: a page for missing paths, addresses without .html, caching, compression"

    source_with index.html app 200.html other
    build static "$source"
    serve static '/pontoon/serve-static .'
    [ "$(curl -s "$base/users/5")" = other ] || fail "200.html should be served for missing paths"
    pass "static: 200.html is served for missing paths"
}

test_static
test_built_pages
test_own_steps_of static true
