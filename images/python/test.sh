# shellcheck shell=bash
# Python apps. Sourced by images/test.sh.

test_python() {
    build python-3.13 "$examples/guestbook"
    output_has "Installing requirements with pip"
    output_has "Flask=="
    diff <(names_in "$tree") <({ names_in "$examples/guestbook"; echo .venv; } | sort) >"$work/diff" ||
        fail "the build should add .venv and nothing else: $(cat "$work/diff")"
    pass "python: a cold build installs requirements"
    local start=$SECONDS
    build python-3.13 "$examples/guestbook"
    output_has "restored from the build cache"
    pass "python: a warm build restores them ($((SECONDS - start)) s)"
    serve python-3.13 'gunicorn app:app'
    expect_status /up 200
    expect_status /nothing 404
    curl -s -d name=Ada -d 'message=<b>hello</b>' "$base/" >/dev/null
    curl -s "$base/" >"$work/page"
    local words
    for words in '&lt;b&gt;hello' 'Release <b>v7</b>'; do
        grep -q "$words" "$work/page" || fail "'$words' is missing in: $(cat "$work/page")"
    done
    stops_well_during '/slow?seconds=2' 'v7 answered'
    pass "python: guestbook serves, and lets a request in flight end on SIGTERM"

    source_with requirements.txt 'no-such-package-of-pontoon==9.9.9'
    build_fails python-3.13 "$source" 'pip could not install requirements.txt'
    source_with requirements.txt $'--index-url http://127.0.0.1:9/\nflask'
    build_fails python-3.13 "$source" 'could not reach the package index'
    source_with requirements.txt '# nothing' app.py ''
    PONTOON_INSTALLER=none build python-3.13 "$source"
    output_has 'no packages to install'
    [ ! -e "$tree/.venv" ] || fail "no requirements should make no .venv"
    pass "python: nothing to install makes no .venv"
}

# One package, listed as each tool does it.
test_tools() {
    local app='def app(environ, start_response):
    start_response("200 OK", [])
    return [b"tea"]'
    source_with main.py "$app" pyproject.toml '[project]
name = "tea"
version = "1"
dependencies = ["packaging"]' uv.lock $'version = 1\nrequires-python = ">=3.11"'
    PONTOON_INSTALLER=uv PONTOON_SERVER=gunicorn build python-3.13 "$source"
    output_has 'uv.lock does not match pyproject.toml'
    output_has 'packaging=='
    output_has 'Installing gunicorn, since the app lists no server'
    serve python-3.13 'gunicorn main:app'
    stops_well
    pass "python: uv installs a project, and the server that it lacks is added"

    source_with main.py "$app" pyproject.toml '[tool.poetry]
package-mode = false
[tool.poetry.dependencies]
python = "^3.11"
packaging = "*"'
    PONTOON_INSTALLER=poetry build python-3.13 "$source"
    output_has 'packaging=='
    # It has no wheel for this Python, and does not compile.
    echo 'pyyaml = "5.4.1"' >>"$source/pyproject.toml"
    PONTOON_INSTALLER=poetry build_fails python-3.13 "$source" 'Poetry could not install pyyaml;'
    grep -q cython_sources <(tail -n 5 <<<"$output") || fail "the cause should be at the end: $output"
    source_with main.py "$app" Pipfile '[packages]
packaging = "*"'
    PONTOON_INSTALLER=pipenv build python-3.13 "$source"
    output_has 'there is no Pipfile.lock'
    output_has 'packaging=='
    pass "python: Poetry and pipenv"
}

test_what_older_apps_need() {
    # psycopg2 has no wheel for Linux, and gunicorn 19 imports pkg_resources.
    source_with requirements.txt $'psycopg2==2.9.11\ngunicorn==19.10.0' \
        app.py $'import psycopg2\ndef app(environ, start_response):\n    start_response("200 OK", [])\n    return [b"tea"]'
    build python "$source"
    serve python 'gunicorn app:app'
    expect_status / 200
    pass "python: a package is compiled, and pkg_resources is there"
}

test_django() {
    source_with requirements.txt 'Django==5.2.*' \
        manage.py $'import os\nfrom django.core.management import execute_from_command_line\nimport sys\nos.environ["DJANGO_SETTINGS_MODULE"] = "tea"\nexecute_from_command_line(sys.argv)' \
        tea.py $'SECRET_KEY = "x"\nINSTALLED_APPS = ["django.contrib.staticfiles"]\nSTATIC_URL = "static/"\nSTATICFILES_DIRS = ["/app/css"]\nSTATIC_ROOT = "/app/collected"' \
        css/tea.css 'p {}'
    build python-3.13 "$source"
    output_has '1 static file copied'
    [ -f "$tree/collected/tea.css" ] || fail "collectstatic did not run: $output"
    sed -i '/STATIC_ROOT/d' "$source/tea.py"
    mkdir "$source/back" && mv "$source"/*.py "$source/back"
    build python-3.13 "$source"
    output_has 'nothing is collected'
    pass "python: Django's static files are collected"
}

test_cache_keeps_three() {
    local package
    for package in itsdangerous blinker MarkupSafe colorama; do
        source_with requirements.txt "$package"
        build python-3.13 "$source"
    done
    [ "$(find "$work/cache" -name '.venv-*.tree' | wc -l)" = 3 ] || fail "the cache should keep three: $(ls -A "$work/cache")"
    pass "python: the cache keeps the three newest"
}

# Languages that come from an official image have it in /usr/local. In place of one, for which a registry is needed, Debian's Python is
# moved there.
test_official_image() {
    local images=$work/images
    cp -R "$here" "$images"
    printf '%s\n' 'python-0 python 0 pontoon-test/python:slim' 'python-1 python 1 localhost:1/python:slim' \
        'python-2 python 3.12 localhost:1/python:slim' >>"$images/runtimes"
    "$docker" build --tag pontoon-test/python:slim - >"$work/log" 2>&1 <<'RECIPE' || fail "$(tail "$work/log")"
FROM pontoon/base:trixie
RUN apt-get update && apt-get install --yes --no-install-recommends python3 python3-pip python3-venv \
 && cp -R /usr/lib/python3 /usr/lib/python3.13 /usr/local/lib/ && cp /usr/bin/python3.13 /usr/local/bin/ \
 && ln -s python3.13 /usr/local/bin/python3 && rm -r /usr/bin/python3* /usr/lib/python3*
RECIPE
    "$images/build.sh" --runtime python-0 >"$work/log" 2>&1 || fail "$(tail "$work/log")"
    source_with requirements.txt 'itsdangerous' main.py \
        'import itsdangerous, socket, sys; socket.getprotobyname("tcp"); print("from", sys.base_prefix)'
    build python-0 "$source"
    [ "$(in_servo python-0 'python main.py')" = 'from /usr/local' ] || fail "$(in_servo python-0 'python main.py')"
    if "$images/build.sh" --runtime python-1 >"$work/log" 2>&1; then fail "an image that cannot be pulled should be missed"; fi
    grep -q 'nor conda-forge gave python=1' "$work/log" || fail "$(cat "$work/log")"
    "$images/build.sh" --runtime python-2 >"$work/log" 2>&1 || fail "$(tail "$work/log")"
    build python-2 "$source"
    output_has ' from conda-forge'
    [ "$(in_servo python-2 'python main.py')" = 'from /opt/python' ] || fail "$(in_servo python-2 'python main.py')"
    "$docker" image rm pontoon/{build,run}-python-{0,2}:1 pontoon-test/python:slim >/dev/null
    pass "python: a version that Debian lacks, from an official image or from conda-forge"
}

# As Render's and Heroku's instructions have them.
test_own_steps() {
    source_with requirements.txt packaging bin/pre_compile 'echo pre >order' \
        bin/post_compile $'#!/bin/sh\npython -c "import packaging, idna" && echo post >>order' \
        package.json '{"scripts": {"build": "node -p process.version >node; echo assets >>order"}}'
    runtime_with python-3.13 +node-22
    PONTOON_HOOKS=1 PONTOON_NODE=22 PONTOON_PACKAGES=. \
        PONTOON_COMMAND='pip install -qr requirements.txt && python -m pip install -q idna && npm run build' build "$runtime" "$source"
    [ "$(paste -s "$tree/order")" = $'pre\tassets\tpost' ] && grep -q '^v22' "$tree/node" || fail "$(cat "$tree/order") $output"
    PONTOON_NODE=22 PONTOON_PACKAGES=. PONTOON_BUNDLE='npm run build' build "$runtime" "$source"
    [ "$(cat "$tree/order")" = assets ] || fail "$(cat "$tree/order") $output"
    pass "python: hooks, a command with pip, and a front end"
    PONTOON_COMMAND='false | cat; echo more' build_fails python-3.13 "$source" 'the build command failed'

    source_with pyproject.toml $'[project]\nname = "tea"\nversion = "1"\ndependencies = ["six"]' uv.lock $'version = 1\nrequires-python = ">=3.11"'
    for _ in installed cached; do
        PONTOON_INSTALLER=uv PONTOON_COMMAND='python -c "import six"; uv --version; msgfmt --version' \
            build python-3.13 "$source"
    done
    output_has 'restored from the build cache'
    pass "python: own steps get the app's Python, its package manager and gettext, with and without the cache"
}

test_python
test_own_steps
test_official_image
test_tools
test_what_older_apps_need
test_django
test_cache_keeps_three
