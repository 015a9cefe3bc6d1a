# shellcheck shell=bash
# PHP apps. Sourced by images/test.sh.

# No registry is needed for a package that comes with the source.
php_source() { # PATH CONTENT...
    source_with composer.json '{"require": {"example/greet": "*"}, "autoload": {"psr-4": {"App\\": "src/"}},
            "repositories": [{"type": "path", "url": "greet"}, {"packagist.org": false}]}' \
        greet/composer.json '{"name": "example/greet", "version": "1.0.0", "autoload": {"files": ["greet.php"]}}' \
        greet/greet.php '<?php function greet() { return "good day"; }' \
        src/Page.php '<?php namespace App; class Page { function show() { return greet(); } }' "$@"
}

# shellcheck disable=SC2016 # the variables are PHP's
test_php() {
    # As people save files on Windows: with a byte-order mark.
    php_source public/index.php '<?php require "../vendor/autoload.php"; error_log("a line for the log");
            echo (new App\Page)->show(), " ", $_SERVER["REQUEST_URI"], " ", $_SERVER["HTTPS"] ?? "off", " ", $_SERVER["REMOTE_ADDR"],
                " ", $_FILES["file"]["size"] ?? "";' \
        public/slow.php '<?php sleep(2); echo "done";' public/a.css 'body {}' public/.env secret public/folder/index.php '<?php'
    sed -i $'1s/^/\xEF\xBB\xBF/' "$source/composer.json"
    build php-8.4 "$source"
    output_has 'Installing packages with composer'
    pass "php: composer installs packages, and finds the app's classes"

    serve_in_group php-8.4 '/pontoon/serve-php public'
    [[ $(curl -s "$base/some/route") = 'good day /some/route off '* ]] || fail "a route got: $(curl -s "$base/some/route")"
    [ "$(curl -s -H 'X-Forwarded-Proto: https' -H 'X-Forwarded-For: 192.0.2.7' "$base/")" = 'good day / on 192.0.2.7 ' ] ||
        fail "HTTPS and the client's address are not passed on"
    [ "$(curl -s -o /dev/null -w '%{redirect_url}' -H 'Host: a.example' -H 'X-Forwarded-Proto: https' "$base/folder")" = \
        https://a.example/folder/ ] || fail "the redirect to a folder leaves HTTPS"
    head -c 20M /dev/zero >"$work/upload"
    curl -s -F "file=@$work/upload" "$base/" | grep -q 20971520 || fail "an upload of 20 MB is refused"
    expect_status /a.css 200
    expect_status /.env 403
    "$docker" logs "$container" 2>&1 | grep -q 'a line for the log' || fail "error_log does not write to the log"
    stops_well_during /slow.php 'done'
    pass "php: routes, files, HTTPS and uploads; requests in flight end on SIGTERM"
}

test_php_top_folder() {
    php_source index.php '<?php echo "top";' .htaccess $'php_value memory_limit 1G\nRedirect /old /new' Procfile 'web: heroku-php-apache2'
    build php-8.4 "$source"
    serve php-8.4 heroku-php-apache2
    [ "$(curl -s "$base/any")" = top ] || fail "/any got: $(curl -s "$base/any")"
    expect_status /old 302
    local path
    for path in /composer.json /vendor/autoload.php /Procfile; do expect_status "$path" 403; done
    stops_well
    pass "php: an app's top folder, with .htaccess and without its packages"
    echo 'Require all granted' >"$tree/.htaccess"
    refuses_private_files php-8.4 heroku-php-apache2
    [ "$(curl -s "$base/export.sql")" = top ] || fail "a route that is named like a dump does not reach index.php"
}

test_php_single_script() {
    source_with files.php '<?php echo "files";' .thumbs/a.png a .thumbs/a.txt a .private/a.png a
    build php-8.4 "$source"
    serve php-8.4 '/pontoon/serve-php .'
    [ "$(curl -s "$base/")" = files ] || fail "/ got: $(curl -s "$base/")"
    expect_status /nothing 404
    expect_status /.thumbs/a.png 200
    expect_status /.thumbs/a.txt 403
    expect_status /.private/a.png 403
    stops_well
    pass "php: a single script, with thumbnails in a dot folder"
}

test_php_build() {
    source_with index.php '<?php' package.json '{"scripts": {"build": "node make.js"}}' make.js 'require("fs").writeFileSync("made", "1")'
    runtime_with php-8.4 +node-24
    PONTOON_NODE=24 PONTOON_PACKAGES=. PONTOON_BUNDLE='npm run build' build "$runtime" "$source"
    output_has 'no composer.json'
    [ -e "$tree/made" ] || fail "package.json's build script did not run: $output"
    pass "php: files for browsers are made with Node.js"

    source_with composer.json '{"require": {"ext-imap": "*"}, "repositories": [{"packagist.org": false}]}' index.php '<?php'
    build_fails php-8.4 "$source" "packages = [\"php8.4-imap\"]"
    source_with composer.json '{"require": {"a/b": "*"}, "repositories": [{"packagist.org": false}]}' index.php '<?php'
    build_fails php-8.4 "$source" 'composer could not install the packages'
}

# With Symfony from Debian in place of Packagist's.
test_symfony() {
    runtime_with php-8.4 php-symfony-framework-bundle
    rm -rf "$source"
    cp -R "$examples/php-symfony" "$source"
    mkdir "$source/symfony"
    printf '{"name": "symfony/framework-bundle", "version": "6.4.0", "autoload": {"files": ["all.php"]}}' >"$source/symfony/composer.json"
    printf '<?php require_once "/usr/share/php/Symfony/Bundle/FrameworkBundle/autoload.php";' >"$source/symfony/all.php"
    sed -i '1a "repositories": [{"type": "path", "url": "symfony"}, {"packagist.org": false}],' "$source/composer.json"
    build "$runtime" "$source"
    serve "$runtime" '/pontoon/serve-php public'
    expect_status /up 200
    expect_status /no/thing 404
    curl -s "$base/Ada" | grep -q 'Hello, Ada, .*release v7' || fail "php-symfony says: $(curl -s "$base/Ada")"
    stops_well
    pass "php: php-symfony serves and stops"
}

test_php
test_php_top_folder
test_php_single_script
test_php_build
test_symfony
test_own_steps_of php-8.4 'composer --version' index.php ''
