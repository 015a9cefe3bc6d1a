#!/bin/bash
# Builds a PHP app: composer.json's packages into /app/vendor, then the files for browsers.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

export COMPOSER_HOME=$HOME COMPOSER_NO_INTERACTION=1 COMPOSER_NO_AUDIT=1
! has_cache || export COMPOSER_CACHE_DIR=$cache/composer

# True when the lock file alone does not say what is installed: packages that are folders of the source, or a vendor/ in it.
names_local_files() { [ -e vendor ] || grep -qE '"type": *"path"' composer.json composer.lock 2>/dev/null; }

install_packages() {
    local log extension
    log=$(mktemp)
    composer install --no-dev --optimize-autoloader --no-progress 2>&1 | tee "$log" | indent && return
    extension=$(sed -nE "s/.*Install or enable PHP's ([a-zA-Z0-9_]+) extension.*/\1/p" "$log" | head -n 1)
    [ -z "$extension" ] || fail "the app needs PHP's extension $extension: if Debian has it, add its package to pontoon.toml," \
        "under [build]: packages = [\"php$(php -r 'echo PHP_MAJOR_VERSION, ".", PHP_MINOR_VERSION;')-$extension\"]"
    fail "composer could not install the packages; its message is above"
}

use_toolchain PHP "$(php -r 'echo PHP_VERSION;')" /usr
run_hook pre_compile
# Folders that Laravel writes to, and git leaves out if they are empty.
[ ! -f artisan ] || mkdir -p bootstrap/cache storage/logs storage/framework/{cache/data,sessions,views}
# Symfony's .env says `dev`, for which there are no packages here. A variable of the app comes before this file.
if [ -f bin/console ] && [ -f .env ] && [ ! -e .env.local ]; then echo APP_ENV=prod >.env.local; fi

if [ "${PONTOON_INSTALLER:?}" = none ]; then
    note "no composer.json: no packages to install"
else
    # Composer does not read files with a byte-order mark.
    sed -i $'1s/^\xEF\xBB\xBF//' composer.json
    key=$({ php --version; cat composer.json composer.lock 2>/dev/null || true; } | cache_key)
    ! names_local_files || key=
    if [ -n "$key" ] && cache_restore vendor "$key"; then
        step "Packages unchanged, restored from the build cache"
        key=
    else
        step "Installing packages with composer"
    fi
    # In any case, for the app's scripts and the classes that it has now.
    install_packages
    [ -z "$key" ] || cache_save vendor "$key"
fi
# Heroku has its web servers there, too, and Procfiles name them.
if grep -qs vendor/bin/heroku-php- Procfile; then
    mkdir -p vendor/bin
    ln -sf /pontoon/serve-php vendor/bin/heroku-php-apache2
    ln -sf /pontoon/serve-php vendor/bin/heroku-php-nginx
fi
build_front_end
run_command || true
run_hook post_compile
keep_previous_assets
finish
